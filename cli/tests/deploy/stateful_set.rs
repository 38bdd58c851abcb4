//! A model of what Kubernetes does with `deploy/mosaik.yaml`: the StatefulSet controller, the DNS
//! records of the Service, and the kubelet's volumes, probes and signals.

use std::{
    collections::{BTreeMap, VecDeque},
    fs,
    os::unix::fs::{MetadataExt as _, symlink},
    path::{Path, PathBuf},
    thread,
};

use mosaik::SecretKey;
use mosaik_sim::netns::Hosts;
use mosaik_testkit::{TempDir, blocking::eventually, timeout, unique};
use yaml_rust2::Yaml;

use crate::deploy::{
    console::{DEPLOYING, steps},
    host::{self, Host, Spec, set_access},
    manifest::{self, container, list, named, number, object, seconds, text, variable},
};

/// The number of addresses. The first is the kubelet's, and pods reuse the others.
const ADDRESSES: u8 = 6;

/// The pods of the StatefulSet, with their volumes.
#[derive(Debug)]
pub(crate) struct StatefulSet {
    pub(crate) pods: BTreeMap<u32, Host>,
    /// While this is set, DNS keeps its old records.
    pub(crate) is_dns_stale: bool,
    replicas: u32,
    /// The number of replicas in the manifest, which the page edits.
    declared_replicas: u32,
    records: String,
    /// The unused addresses, the one that has been free for longest first.
    free: VecDeque<u8>,
    volumes: TempDir,
    lan: Hosts,
}

impl StatefulSet {
    /// Creates the objects, but no pod yet. Returns `None` if the test is skipped.
    pub(crate) fn new() -> Option<Self> {
        let replicas = number(&object("StatefulSet")["spec"]["replicas"]);
        let set = Self {
            lan: host::lan(ADDRESSES)?,
            pods: BTreeMap::new(),
            is_dns_stale: false,
            replicas,
            declared_replicas: replicas,
            records: String::new(),
            free: (1..ADDRESSES).collect(),
            volumes: TempDir::new(),
        };
        set.set_secret(&secret());
        Some(set)
    }

    /// Creates the objects and their pods, and runs the commands that the page shows for them.
    pub(crate) fn running() -> Option<Self> {
        let mut set = Self::new()?;
        set.run("Check the cluster");
        Some(set)
    }

    /// Runs the `kubectl` commands of a section of the page.
    pub(crate) fn run(&mut self, heading: &str) {
        let set = format!("statefulset/{}", name());
        for step in steps(DEPLOYING, heading) {
            match step.command.split(' ').collect::<Vec<_>>()[..] {
                ["kubectl", "exec", pod, "--", ref words @ ..] => {
                    let output = self.pods[&ordinal(pod)].run(&words.join(" "));
                    assert!(step.output.is_empty() || output == step.output.join("\n"));
                }
                ["kubectl", "rollout", "status", it] if it == set => self.reconcile(),
                ["sed", _, "'s/replicas:", old, new, "deploy/mosaik.yaml"] => {
                    assert_eq!(old, format!("{}/replicas:", self.declared_replicas));
                    self.declared_replicas = new.trim_end_matches("/'").parse().expect("a number");
                }
                ["kubectl", "apply", "-f", "deploy/mosaik.yaml"] => {
                    self.scale(self.declared_replicas);
                }
                ["kubectl", "wait", "--for=delete", ref pods @ .., "--timeout", _] => {
                    for pod in pods.iter().map(|pod| pod.trim_start_matches("pod/")) {
                        assert!(!self.pods.contains_key(&ordinal(pod)), "{pod} is not deleted");
                    }
                }
                ["kubectl", "delete", "pod", pod] => self.delete(ordinal(pod)),
                ["kubectl", "delete", "pvc", ref words @ ..] => {
                    for claim in words.iter().filter(|word| !word.starts_with("--")) {
                        self.delete_claim(claim);
                    }
                }
                _ => panic!("unknown command: {}", step.command),
            }
        }
    }

    /// Sets the number of replicas, and deletes the surplus pods.
    pub(crate) fn scale(&mut self, replicas: u32) {
        self.replicas = replicas;
        while let Some((&pod, _)) = self.pods.range(replicas..).next_back() {
            self.delete(pod);
        }
    }

    /// Deletes a volume claim. A running pod keeps its volume.
    pub(crate) fn delete_claim(&self, claim: &str) {
        let old = self.volumes.join(unique("deleted"));
        fs::rename(self.volumes.join(claim), old).expect("the claim exists");
    }

    /// Runs a script in a separate pod that has the settings and volumes of a stopped one.
    pub(crate) fn run_with_volumes_of(&self, pod: u32, script: &str) -> String {
        let spec = Spec { command: vec!["cat".into()], ..self.spec(pod) };
        Host::start(&self.lan, self.free[0], spec).run(script)
    }

    /// Creates the missing pods in the order of the manifest's policy, and waits until they are ready.
    pub(crate) fn reconcile(&mut self) {
        let policy = &object("StatefulSet")["spec"]["podManagementPolicy"];
        for pod in 0..self.replicas {
            if !self.pods.contains_key(&pod) {
                self.create(pod);
            }
            if policy.as_str() != Some("Parallel") {
                self.wait_until_ready(&[pod]);
            }
        }
        self.wait_until_ready(&Vec::from_iter(0..self.replicas));
    }

    /// Starts a pod at the next free address. It appears in DNS only afterwards.
    pub(crate) fn create(&mut self, pod: u32) {
        let address = self.free.pop_front().expect("a free address");
        let host = Host::start(&self.lan, address, self.spec(pod));
        self.pods.insert(pod, host);
        self.publish();
    }

    /// Deletes a pod, which has to exit cleanly within its grace period.
    pub(crate) fn delete(&mut self, pod: u32) {
        let grace = seconds(&manifest::pod()["spec"]["terminationGracePeriodSeconds"]);
        let mut host = self.pods.remove(&pod).expect("the pod exists");
        host.stop(grace);
        self.release(&host);
    }

    /// Kills a pod, as the loss of its node does.
    pub(crate) fn kill(&mut self, pod: u32) {
        let mut host = self.pods.remove(&pod).expect("the pod exists");
        host.kill();
        self.release(&host);
    }

    /// Updates the records of the Service in every pod.
    fn publish(&mut self) {
        if self.is_dns_stale {
            return;
        }
        let service = object("Service");
        let lists_all = service["spec"]["publishNotReadyAddresses"].as_bool() == Some(true);
        let name = text(&service["metadata"]["name"]);
        let listed =
            self.pods.iter().filter(|it| lists_all || self.probe(*it.0, "readinessProbe").is_ok());
        assert_eq!(text(&object("StatefulSet")["spec"]["serviceName"]), name);
        let record = |(ordinal, pod): (&u32, &Host)| {
            format!("{} {name} {}-{ordinal}.{name}\n", pod.addr, self::name())
        };
        self.records = listed.map(record).collect();
        for pod in self.pods.values() {
            pod.set_names(&self.records);
        }
    }

    /// Returns as early as the kubelet could report the pods as ready.
    pub(crate) fn wait_until_ready(&self, pods: &[u32]) {
        let probe = &container()["readinessProbe"];
        let pass = || pods.iter().try_for_each(|pod| self.probe(*pod, "readinessProbe"));
        eventually(|| -> Result<(), String> {
            pass()?;
            for _ in 1..probe["successThreshold"].as_i64().unwrap_or(1) {
                thread::sleep(seconds(&probe["periodSeconds"]));
                pass()?;
            }
            Ok(())
        });
    }

    /// Runs a probe from outside the pod. The error is the response.
    pub(crate) fn probe(&self, pod: u32, kind: &str) -> Result<(), String> {
        let container = container();
        let request = &container[kind]["httpGet"];
        let port = named(&container["ports"], &request["port"]).expect("a named port");
        let port = number(&port["containerPort"]);
        let url = format!("http://{}:{port}{}", self.pods[&pod].addr, text(&request["path"]));
        let mut curl = self.lan.command(0, "curl");
        curl.args([
            "--silent",
            "--noproxy",
            "*",
            "--max-time",
            &timeout().as_secs().to_string(),
            &url,
        ]);
        let body = curl.output().expect("curl runs").stdout;
        // A misspelled path would return the metrics, with status 200.
        if body == b"OK" { Ok(()) } else { Err(String::from_utf8_lossy(&body).into_owned()) }
    }

    /// Writes the Secret's volume as the kubelet does, by replacing a link to a directory.
    pub(crate) fn set_secret(&self, content: &str) {
        let pod = manifest::pod();
        let mut sources = list(&pod["spec"]["volumes"]).iter().map(|volume| &volume["secret"]);
        let source = sources.find(|source| !source.is_badvalue()).expect("a secret volume");
        assert_eq!(source["secretName"], object("Secret")["metadata"]["name"]);
        let item = &source["items"][0];
        assert!(DEPLOYING.contains(&format!("--from-file={} ", text(&item["key"]))));
        let dir = self.volumes.join("secret");
        let version = unique("..version");
        let file = dir.join(&version).join(text(&item["path"]));
        fs::create_dir_all(dir.join(&version)).expect("a directory");
        fs::write(&file, content).expect("a file");
        set_access(&file, 0, fs_group().unwrap_or(0), number(&source["defaultMode"]));
        symlink(version, dir.join("..new")).expect("a link");
        fs::rename(dir.join("..new"), dir.join("..data")).expect("the link is replaced");
        let link = dir.join(text(&item["path"]));
        if !link.exists() {
            symlink(Path::new("..data").join(text(&item["path"])), link).expect("a link");
        }
    }

    /// Returns the content of the Secret, as a pod reads it.
    pub(crate) fn secret(&self) -> String {
        self.pods[&0].run("cat $MOSAIK_SECRET_FILE")
    }

    fn release(&mut self, pod: &Host) {
        self.free.extend((1..ADDRESSES).find(|index| self.lan.addr(*index) == pod.addr));
        self.publish();
    }

    fn spec(&self, pod: u32) -> Spec {
        let container = container();
        let security = &manifest::pod()["spec"]["securityContext"];
        let mount = |it: &Yaml| (self.volume(pod, &it["name"]), text(&it["mountPath"]).into());
        // The runtime sets HOME to `/` for a user that the image does not know.
        let mut env = BTreeMap::from([("HOME".into(), "/".into())]);
        env.extend(list(&container["env"]).iter().map(variable));
        Spec {
            name: format!("{}-{pod}", name()),
            uid: number(&security["runAsUser"]),
            groups: [number(&security["runAsGroup"])].into_iter().chain(fs_group()).collect(),
            env,
            mounts: list(&container["volumeMounts"]).iter().map(mount).collect(),
            command: list(&container["command"]).iter().map(|word| text(word).into()).collect(),
            names: self.records.clone(),
        }
    }

    /// Prepares a volume of a pod, and returns its directory.
    fn volume(&self, pod: u32, volume: &Yaml) -> PathBuf {
        if let Some(source) = named(&manifest::pod()["spec"]["volumes"], volume) {
            if source["emptyDir"].is_badvalue() {
                return self.volumes.join("secret");
            }
            let dir = self.volumes.join(unique("empty"));
            fs::create_dir(&dir).expect("a directory");
            set_access(&dir, 0, 0, 0o777);
            return dir;
        }
        let claims = &object("StatefulSet")["spec"]["volumeClaimTemplates"];
        assert!(named(claims, volume).is_some(), "{volume:?} is not defined");
        let dir = self.volumes.join(format!("{}-{}-{pod}", text(volume), name()));
        let is_new = !dir.exists();
        if is_new {
            fs::create_dir_all(dir.join("lost+found")).expect("a directory");
            set_access(&dir, 0, 0, 0o755);
            set_access(&dir.join("lost+found"), 0, 0, 0o700);
        }
        let policy = &manifest::pod()["spec"]["securityContext"]["fsGroupChangePolicy"];
        if let Some(group) = fs_group()
            && (is_new || policy.as_str() != Some("OnRootMismatch"))
        {
            give_to_group(&dir, group);
        }
        dir
    }
}

/// Returns a new secret as `mosaik secret generate` writes it, with a newline.
pub(crate) fn secret() -> String {
    format!("{}\n", SecretKey::generate())
}

fn name() -> String {
    text(&object("StatefulSet")["metadata"]["name"]).to_owned()
}

fn ordinal(pod: &str) -> u32 {
    pod.strip_prefix(&format!("{}-", name())).and_then(|it| it.parse().ok()).expect("a pod")
}

fn fs_group() -> Option<u32> {
    manifest::pod()["spec"]["securityContext"]["fsGroup"].as_i64().map(|group| group as u32)
}

/// Applies `fsGroup` to a file or directory tree.
fn give_to_group(path: &Path, group: u32) {
    let metadata = path.metadata().expect("the file exists");
    let added = if metadata.is_dir() { 0o2770 } else { 0o660 };
    set_access(path, metadata.uid(), group, metadata.mode() | added);
    for entry in fs::read_dir(path).into_iter().flatten() {
        give_to_group(&entry.expect("an entry").path(), group);
    }
}
