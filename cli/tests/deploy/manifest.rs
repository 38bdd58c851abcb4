//! The objects in `deploy/mosaik.yaml`.

use std::time::Duration;

use yaml_rust2::{Yaml, YamlLoader};

/// Returns the object of a kind.
pub(crate) fn object(kind: &str) -> Yaml {
    let objects =
        YamlLoader::load_from_str(include_str!("../../../deploy/mosaik.yaml")).expect("YAML");
    objects.into_iter().find(|object| text(&object["kind"]) == kind).expect(kind)
}

/// Returns the template of the pods.
pub(crate) fn pod() -> Yaml {
    object("StatefulSet")["spec"]["template"].clone()
}

/// Returns the only container of a pod.
pub(crate) fn container() -> Yaml {
    pod()["spec"]["containers"][0].clone()
}

pub(crate) fn text(value: &Yaml) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value:?} is not a string"))
}

/// Returns the name and value of a container's variable. A field of the pod, such as a label, is empty.
pub(crate) fn variable(item: &Yaml) -> (String, String) {
    let field = item["valueFrom"]["fieldRef"]["fieldPath"].as_str();
    let value = if field.is_some() { "" } else { text(&item["value"]) };
    (text(&item["name"]).into(), value.into())
}

pub(crate) fn number(value: &Yaml) -> u32 {
    value.as_i64().unwrap_or_else(|| panic!("{value:?} is not a number")) as u32
}

pub(crate) fn seconds(value: &Yaml) -> Duration {
    Duration::from_secs(number(value).into())
}

pub(crate) fn list(value: &Yaml) -> &[Yaml] {
    value.as_vec().map_or(&[], Vec::as_slice)
}

/// Returns the element of a list that has this name.
pub(crate) fn named<'a>(elements: &'a Yaml, name: &Yaml) -> Option<&'a Yaml> {
    list(elements).iter().find(|it| it["name"] == *name || it["metadata"]["name"] == *name)
}

#[test]
fn the_objects_refer_to_each_other() {
    let [set, service, budget] = ["StatefulSet", "Service", "PodDisruptionBudget"].map(object);
    let labels = &pod()["metadata"]["labels"];
    assert_eq!(set["spec"]["selector"]["matchLabels"], *labels);
    assert_eq!(budget["spec"]["selector"]["matchLabels"], *labels);
    assert_eq!(service["spec"]["selector"], *labels);
    assert_eq!(service["metadata"]["name"], set["spec"]["serviceName"]);
    assert_eq!(text(&service["spec"]["clusterIP"]), "None", "the name lists every pod");
    let ports = &container()["ports"];
    for port in list(&service["spec"]["ports"]) {
        let target = named(ports, &port["name"]).expect("the container has this port");
        assert_eq!(port["port"], target["containerPort"]);
        assert_eq!(port["protocol"], target["protocol"]);
    }
    let evicted = number(&budget["spec"]["maxUnavailable"]);
    assert!(evicted >= 1 && 2 * evicted < number(&set["spec"]["replicas"]), "a quorum remains");
}

#[test]
fn the_manifest_holds_no_secret() {
    let secret = object("Secret");
    assert!(secret["data"].is_badvalue() && secret["stringData"].is_badvalue());
}

#[test]
fn the_restore_pod_writes_the_first_volume_as_a_member_would() {
    let file = include_str!("../../../deploy/restore.yaml");
    let restore = YamlLoader::load_from_str(file).expect("YAML").remove(0);
    assert!(restore["metadata"]["labels"].is_badvalue(), "the Service does not select it");
    let spec = &restore["spec"];
    assert_eq!(spec["securityContext"], pod()["spec"]["securityContext"]);
    let own = &spec["containers"][0];
    let member = container();
    for field in ["image", "resources", "securityContext"] {
        assert_eq!(own[field], member[field]);
    }
    let set = object("StatefulSet");
    let data = &set["spec"]["volumeClaimTemplates"][0]["metadata"]["name"];
    assert_eq!(named(&own["volumeMounts"], data), named(&member["volumeMounts"], data));
    let claim = &named(&spec["volumes"], data).expect("a volume")["persistentVolumeClaim"];
    let first = format!("{}-{}-0", text(data), text(&set["metadata"]["name"]));
    assert_eq!(text(&claim["claimName"]), first);
}

#[test]
fn the_image_pins_the_compiler() {
    let from = concat!("\nFROM rust:", env!("CARGO_PKG_RUST_VERSION"), "-");
    assert!(include_str!("../../../deploy/kv.Containerfile").contains(from));
}
