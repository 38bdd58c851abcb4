# shellcheck shell=bash
# A Kubernetes cluster of one node. It has no kube-proxy, so only headless Services work.

NODE_IP=10.88.0.1
CLUSTER=/var/lib/cluster
export KUBECONFIG=$CLUSTER/kubeconfig

start_cluster() {
  mkdir $CLUSTER
  mount --make-rshared /
  # A fixed address, because a bridge otherwise takes that of a pod, and changes it when the pod ends.
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip address add $NODE_IP/24 dev cni0
  ip link set cni0 up
  start_containerd
  start_control_plane
  import_images
  start_kubelet
  start_dns
  create_volumes
  eventually kubectl wait --for condition=Ready node/sandbox
  eventually kubectl get serviceaccount default
  kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
}

start_control_plane() {
  local token key=$CLUSTER/key.pem certificate=$CLUSTER/certificate.pem
  openssl req -x509 -newkey rsa:2048 -nodes -keyout $key -out $certificate \
    -subj /CN=sandbox -addext subjectAltName=IP:$NODE_IP 2>/dev/null
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >$CLUSTER/tokens
  cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: sandbox
contexts: [{name: sandbox, context: {cluster: sandbox, user: admin}}]
clusters: [{name: sandbox, cluster: {server: "https://$NODE_IP:6443", certificate-authority: $certificate}}]
users: [{name: admin, user: {token: "$token"}}]
END
  daemon etcd --data-dir $CLUSTER/etcd
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $NODE_IP \
    --tls-cert-file $certificate --tls-private-key-file $key --token-auth-file $CLUSTER/tokens \
    --service-account-issuer sandbox --service-account-key-file $key --service-account-signing-key-file $key \
    --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP
  eventually kubectl get --raw /readyz
  # The default directory of plugins is in /usr/libexec.
  daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file $key --root-ca-file $certificate --flex-volume-plugin-dir $CLUSTER/plugins
  daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

start_containerd() {
  mkdir $CLUSTER/cni
  cat >$CLUSTER/cni/pods.conflist <<END
{
  "cniVersion": "0.4.0",
  "name": "pods",
  "plugins": [
    {"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "10.88.0.0/24"}}
  ]
}
END
  cat >$CLUSTER/containerd.toml <<END
version = 2
# The first would try to load a kernel module.
disabled_plugins = ["io.containerd.snapshotter.v1.aufs", "io.containerd.tracing.processor.v1.otlp"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example/pause:1"
# Lowering the score needs CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "$PROGRAMS/debian/usr/lib/cni", conf_dir = "$CLUSTER/cni" }
END
  daemon containerd --config $CLUSTER/containerd.toml
}

start_kubelet() {
  local setting file
  # The kubelet insists on these settings, which apply to the whole host. It gets files in their place.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
  cat >$CLUSTER/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$NODE_IP]
clusterDomain: cluster.local
resolvConf: ""
protectKernelDefaults: true
makeIPTablesUtilChains: false
oomScoreAdj: 0
failSwapOn: false
evictionHard: {memory.available: 10Mi}
imageGCHighThresholdPercent: 100
volumePluginDir: $CLUSTER/plugins
END
  daemon kubelet --kubeconfig "$KUBECONFIG" --config $CLUSTER/kubelet.yaml --node-ip $NODE_IP
}

# Caches answers for 30 s, as the CoreDNS of kubeadm does. It has no upstream server.
start_dns() {
  cat >$CLUSTER/Corefile <<END
.:53 {
  bind $NODE_IP
  errors
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG sandbox
    ttl 30
  }
  cache 30
  loadbalance
}
END
  daemon coredns -conf $CLUSTER/Corefile
  echo "nameserver $NODE_IP" >/etc/resolv.conf
}

# Volumes that look like new ext4 disks, each for one claim. The kubelet applies `fsGroup` to the type `local`.
create_volumes() {
  local number
  {
    cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
    for number in {1..16}; do
      install -d -m 700 "$WORK/volumes/$number/lost+found"
      cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec:
  storageClassName: local
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $WORK/volumes/$number}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
    done
  } | kubectl create -f - >/dev/null
}

# No builder runs here, so this assembles what the last stage of deploy/Containerfile would build.
# It adds a longer timeout for the CLI, which a busy machine needs. `mosaik:broken` lacks the binary.
import_images() (
  cd "$(mktemp -d)" || exit
  tar -cf debian.tar -C "$PROGRAMS/root" --exclude './dev/*' --exclude ./usr/share --exclude './usr/lib/python*' .
  install -D "$RELEASE/mosaik" layer/usr/local/bin/mosaik
  install -d -o 4400 -m 700 layer/var/lib/mosaik
  tar -cf mosaik.tar -C layer .
  image_config '{"User": "65535", "Entrypoint": ["/bin/sleep", "infinity"]}' debian.tar >pause.json
  image_config '{
    "User": "4400",
    "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "MOSAIK_DATA_DIR=/var/lib/mosaik", "MOSAIK_STRICT=on", "MOSAIK_TIMEOUT=60s"],
    "Volumes": {"/var/lib/mosaik": {}},
    "Entrypoint": ["mosaik"],
    "Cmd": ["node"]
  }' debian.tar mosaik.tar >mosaik.json
  cat >manifest.json <<END
[
  {"Config": "pause.json", "Layers": ["debian.tar"], "RepoTags": ["registry.example/pause:1", "registry.example/mosaik:broken"]},
  {"Config": "mosaik.json", "Layers": ["debian.tar", "mosaik.tar"], "RepoTags": ["registry.example/mosaik:1", "registry.example/mosaik:2"]}
]
END
  eventually ctr version
  tar -c ./*.json ./*.tar | ctr --namespace k8s.io images import - >/dev/null
  rm -r "$PWD"
)

# image_config SETTINGS LAYER...
image_config() {
  openssl sha256 -r "${@:2}" | jq --raw-input --null-input --argjson config "$1" \
    '{architecture: "amd64", os: "linux", $config, rootfs: {type: "layers", diff_ids: [inputs | "sha256:" + .[:64]]}}'
}
