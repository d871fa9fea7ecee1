#!/usr/bin/env bash
# Starts Kubernetes in the folder of a sandbox (tests/support/sandbox.py), and leaves it running.
set -euo pipefail
tools=$1 here=$PWD machine=10.244.0.1 records=10.244.0.2

# Nothing may change outside the sandbox's folder and /tmp, where SeaweedFS puts its sockets.
mount --bind /tmp /tmp
mount --bind "$here" "$here"
cd "$here"
mkdir lib logs etc etc/cni cni
mount --bind lib /var/lib # on a disk, for images and emptyDir volumes
for folder in /var/log /var/tmp; do mount -t tmpfs none $folder; done
mount --bind /dev/null /dev/kmsg
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
for folder in / /sys /proc/sys; do mount -o remount,bind,ro $folder; done
# The kubelet refuses to start unless these kernel settings have its values, so it sees files instead.
while read -r setting value; do
  echo "$value" >"etc/${setting##*/}"
  [ ! -e "/proc/sys/$setting" ] || mount --bind "etc/${setting##*/}" "/proc/sys/$setting"
done <<END
vm/overcommit_memory 1
vm/panic_on_oom 0
kernel/panic 10
kernel/panic_on_oops 1
kernel/keys/root_maxkeys 1000000
kernel/keys/root_maxbytes 25000000
END
mount --make-rshared /
hostname machine

start() { # LOG COMMAND...
  "${@:2}" &>"logs/$1" &
  echo $! >"etc/$1.pid"
}

# The network. It has no default route.
ip link add pods address 02:00:00:00:00:01 type bridge
ip link set pods up
ip address add $machine/16 dev pods
for last in 2 3 4 5 6 7 8; do ip address add 10.244.0.$last/32 dev pods; done
ip route add 10.96.0.0/16 dev pods # Services
ip route add 192.0.2.80/32 dev pods # the load balancer
cp "$tools"/lib/cni/{bridge,host-local,loopback} cni
# Sends a pod's DNS queries to a cache of its own, as if it ran on another machine.
cat >cni/bridge-with-cache <<'END'
#!/bin/sh -e
"$CNI_PATH/bridge"
[ "$CNI_COMMAND" = ADD ] || exit 0
case "$CNI_ARGS;" in
  *POD_NAME=coord-0\;*) cache=4 ;;
  *POD_NAME=coord-1\;*) cache=5 ;;
  *POD_NAME=coord-2\;*) cache=6 ;;
  *POD_NAME=coord-3\;*) cache=7 ;;
  *) exit 0 ;;
esac
nsenter --net="$CNI_NETNS" iptables --wait -t nat -A OUTPUT -d 10.244.0.3 -j DNAT --to-destination 10.244.0.$cache >&2
END
chmod +x cni/bridge-with-cache
cat >etc/cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge-with-cache", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/16", "gateway": "$machine", "rangeStart": "10.244.1.1"}}]}
END

cat >etc/containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example.com/pause:1"
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "$here/cni", conf_dir = "$here/etc/cni"}
END
start containerd containerd --config etc/containerd.toml

# The control plane.
openssl req -config /dev/null -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=machine \
  -addext subjectAltName=IP:$machine -keyout etc/key -out etc/certificate 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >etc/tokens
{
  kubectl config set-cluster test --server https://$machine:6443 --certificate-authority etc/certificate --embed-certs
  kubectl config set-credentials test --token "$token"
  kubectl config set-context test --cluster test --user test
  kubectl config use-context test
} >/dev/null
start etcd etcd --data-dir /run/etcd --listen-peer-urls http://127.0.0.1:2380 \
  --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --authorization-mode RBAC \
  --bind-address $machine --advertise-address $machine --service-cluster-ip-range 10.96.0.0/16 \
  --token-auth-file etc/tokens --tls-cert-file etc/certificate --tls-private-key-file etc/key \
  --service-account-issuer test --service-account-key-file etc/key --service-account-signing-key-file etc/key \
  --kubelet-preferred-address-types InternalIP --feature-gates SizeBasedListCostEstimate=false
until kubectl get --raw /readyz &>/dev/null; do ((SECONDS < 180)); sleep 1; done
alone=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
start scheduler kube-scheduler "${alone[@]}"
start controllers kube-controller-manager "${alone[@]}" --flex-volume-plugin-dir /run/flex \
  --root-ca-file etc/certificate --service-account-private-key-file etc/key

# The machine. The options for limits keep those of the caller.
score=$(cat /proc/self/oom_score_adj)
cat >etc/kubelet.yaml <<END
kind: KubeletConfiguration
apiVersion: kubelet.config.k8s.io/v1beta1
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
address: $machine
authentication: {webhook: {enabled: false}, anonymous: {enabled: true}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.244.0.3]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: /run/flex
cgroupDriver: cgroupfs
failSwapOn: false
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
maxOpenFiles: $(ulimit -Hn)
oomScoreAdj: $score
END
start kubelet kubelet --kubeconfig "$KUBECONFIG" --config etc/kubelet.yaml --node-ip $machine
start proxy kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode iptables --masquerade-all --oom-score-adj "$score" \
  --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0

dns() { # ADDRESS PLUGINS
  printf '.:53 {\nbind %s\n%s\n}\n' "$1" "$2" >"etc/dns-$1"
  start "dns-$1" coredns -conf "etc/dns-$1"
}
unknown='template ANY ANY {
  rcode NXDOMAIN
}'
printf 'cluster.local:53 {\nbind %s\nkubernetes {\nkubeconfig %s test\nttl 30\n}\n}\n.:53 {\nbind %s\n%s\n}\n' \
  $records "$KUBECONFIG" $records "$unknown" >etc/dns
start dns coredns -conf etc/dns
# Different lifetimes spread the moments at which the caches learn a new address.
for cache in 3=30 4=30 5=3 6=20 7=10; do
  dns "10.244.0.${cache%=*}" "cache ${cache#*=}"$'\n'"forward . $records"
done
# The sandbox's own programs are outside the cluster, and can resolve only its load balancer.
dns 10.244.0.8 'template IN A coord.example.com {
  answer "coord.example.com. 30 IN A 192.0.2.80"
}
'"$unknown"
echo 'nameserver 10.244.0.8' >resolv.conf
