#!/bin/bash
# Gives a container engine its own processes, mounts, control groups (version 1) and a network without a route out.
#
#   sandbox.sh hold            makes the sandbox, prints "ready", and removes it when standard input closes
#   sandbox.sh run COMMAND     runs a command in it
#   sandbox.sh online COMMAND  the same on the machine's network, for package registries
#
# SANDBOX is its directory. LAYERS names the trees, with colons, whose /usr and /etc cover the machine's.
# If ROOT_ID is not 0, that user is its root, who cannot change the kernel's settings as a kubelet would.
set -euo pipefail
group=$(basename "$SANDBOX")
controllers=$(find /sys/fs/cgroup -mindepth 1 -maxdepth 1 -type d -printf '%f\n')
spaces=(--mount --pid --uts --ipc --cgroup)
if ((ROOT_ID != 0)); then spaces+=(--user); fi

join_groups() {
  for name in $controllers; do echo $BASHPID > "/sys/fs/cgroup/$name/$group/cgroup.procs"; done
}

hold() {
  # Ctrl-C ends the test, which closes standard input.
  trap '' INT TERM
  trap remove EXIT
  mkdir "$SANDBOX"/{lib,log}
  chown -R "$ROOT_ID:$ROOT_ID" "$SANDBOX"
  for name in $controllers; do
    mkdir "/sys/fs/cgroup/$name/$group"
    chown -R "$ROOT_ID:$ROOT_ID" "/sys/fs/cgroup/$name/$group"
  done
  for file in cpuset.{cpus,mems}; do cat "/sys/fs/cgroup/cpuset/$file" > "/sys/fs/cgroup/cpuset/$group/$file"; done
  echo 8G > "/sys/fs/cgroup/memory/$group/memory.limit_in_bytes"
  # On a busy machine, the whole group would otherwise get the time of one process.
  echo 8192 > "/sys/fs/cgroup/cpu/$group/cpu.shares"
  (join_groups; exec unshare --mount "$0" init) < /dev/null &
  until pgrep --parent $! --exact tini > "$SANDBOX/pid"; do kill -0 $!; sleep 0.1; done
  if ((ROOT_ID != 0)); then
    for map in uid_map gid_map; do echo "0 $ROOT_ID 65536" > "/proc/$(< "$SANDBOX/pid")/$map"; done
  fi
  "$0" run "$0" mount_all
  echo ready
  cat > /dev/null
}

init() {
  for tree in usr etc; do mount -t overlay -o "lowerdir=${LAYERS//://$tree:}/$tree:/$tree" overlay "/$tree"; done
  exec unshare "${spaces[@]}" --net --kill-child tini -- sleep 3h
}

mount_all() {
  mount -t proc proc /proc
  mount -t sysfs sysfs /sys
  for path in /sys/fs/cgroup /run /dev/shm; do mount -t tmpfs -o mode=755 tmpfs $path; done
  for name in $controllers; do
    case $name in
      unified) type=(-t cgroup2) ;;
      systemd) type=(-t cgroup -o none,name=systemd) ;;
      *) type=(-t cgroup -o "$name") ;;
    esac
    mount --mkdir "${type[@]}" cgroup "/sys/fs/cgroup/$name"
  done
  if ((ROOT_ID == 0)); then
    # Of the kernel's settings, only those of the network stay writable.
    mount --bind /proc/sys/net /proc/sys/net
    mount --rbind /proc/sys /proc/sys
    mount -o remount,bind,ro /proc/sys
  fi
  for name in lib log; do mount --bind "$SANDBOX/$name" "/var/$name"; done
  mount --make-rshared /
  hostname sandbox
  ip link set lo up
}

remove() {
  if [ -s "$SANDBOX/pid" ]; then kill -KILL "$(< "$SANDBOX/pid")"; fi
  wait
  for name in $controllers; do
    for _ in {1..100}; do
      if find "/sys/fs/cgroup/$name/$group" -depth -type d -delete 2> /dev/null; then break; fi
      sleep 0.1
    done
  done
  rm -rf --one-file-system "$SANDBOX"
}

online() {
  join_groups
  exec nsenter --target "$(< "$SANDBOX/pid")" "${spaces[@]}" env --chdir "$PWD" "$@"
}

run() {
  spaces+=(--net)
  online "$@"
}

"$@"
