#!/bin/bash
# Starts a Kubernetes of one machine, with DNS, services, local volumes and MinIO, in a sandbox that has a user namespace.
# The arguments are archives of images.
set -euo pipefail
((ROOT_ID != 0))
cd "$SANDBOX"
address=10.77.0.1
daemon() { setsid "$@" < /dev/null > "/var/log/$1.log" 2>&1 & }

ip link add pods type bridge
ip address add $address/24 dev pods
ip link set pods up
ip route add 10.78.0.0/24 dev pods
mkdir cni
cat > cni/pods.conflist << END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "subnet": "10.77.0.0/24" } }] }
END
cat > containerd.toml << END
version = 2
plugins."io.containerd.internal.v1.opt".path = "/var/lib/containerd-opt"
[plugins."io.containerd.grpc.v1.cri"]
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni" }
disable_apparmor = true
restrict_oom_score_adj = true
sandbox_image = "localhost/orbitkv-test:pause"
END
daemon containerd --config containerd.toml

token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" > tokens.csv
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext "subjectAltName=IP:$address,IP:10.78.0.1" -keyout api.key -out api.pem
kubectl config set-cluster test --server https://$address:6443 --certificate-authority api.pem
kubectl config set-credentials test --token "$token"
kubectl config set-context test --cluster test --user test --namespace shop
kubectl config use-context test
daemon etcd --data-dir /var/lib/etcd --unsafe-no-fsync
daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $address --service-cluster-ip-range 10.78.0.0/24 \
  --tls-cert-file api.pem --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC \
  --service-account-key-file api.key --service-account-signing-key-file api.key --service-account-issuer https://$address:6443 \
  --kubelet-preferred-address-types InternalIP
until kubectl get --raw /readyz; do kill -0 $!; sleep 2; done
for archive in "$@"; do ctr --namespace k8s.io images import "$archive"; done

cat > kubelet.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
clusterDNS: [$address]
clusterDomain: cluster.local
evictionHard: { memory.available: 100Mi }
failCgroupV1: false
failSwapOn: false
featureGates: { KubeletInUserNamespace: true }
imageGCHighThresholdPercent: 100
resolvConf: ""
volumePluginDir: /var/lib/volume-plugins
END
cat > Corefile << END
cluster.local {
  bind $address
  kubernetes {
    kubeconfig $HOME/.kube/config
    ttl 30
  }
  cache 30
}
END
login=(--kubeconfig "$HOME/.kube/config")
daemon kube-controller-manager "${login[@]}" --leader-elect=false --root-ca-file api.pem --service-account-private-key-file api.key \
  --flex-volume-plugin-dir /var/lib/volume-plugins
daemon kube-scheduler "${login[@]}" --leader-elect=false
daemon kubelet "${login[@]}" --config kubelet.yaml --node-ip $address
daemon kube-proxy "${login[@]}" --cluster-cidr 10.77.0.0/24 --conntrack-max-per-core 0 --conntrack-tcp-timeout-{established,close-wait}=0
daemon coredns -conf Corefile
mkdir -p /var/lib/minio/bucket
MINIO_ROOT_USER=orbit-test MINIO_ROOT_PASSWORD=$PASSWORD MINIO_UPDATE=off MINIO_BROWSER=off daemon minio server /var/lib/minio --address $address:9000

for number in {1..20}; do
  mkdir -p "/var/lib/volumes/$number"
  cat << END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$number }
spec:
  accessModes: [ReadWriteOnce]
  capacity: { storage: 50Gi }
  local: { path: /var/lib/volumes/$number }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/os, operator: Exists }] }] } }
END
done | kubectl create --filename -
kubectl create namespace shop
kubectl label namespace shop pod-security.kubernetes.io/enforce=restricted
for state in create condition=Ready; do kubectl wait --for=$state node/sandbox --timeout 3m; done
kubectl wait --for=create serviceaccount/default --timeout 3m
