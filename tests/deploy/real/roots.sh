#!/bin/bash
# Makes the Debian trees that stand in for a registry's images: roots.sh DIRECTORY NODE NPM_DIRECTORY
# `slim` has Node and npm, `full` also a compiler, and `machine` has systemd and what the server tutorial installs.
set -euo pipefail
rm -rf --one-file-system "$1.partial"
mkdir "$1.partial"
cd "$1.partial"

extend() {
  cp -a slim "$1"
  unshare --mount --pid --fork --mount-proc="$1/proc" chroot "$1" sh -ec \
    "DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet=2 --no-install-recommends ${*:2}; apt-get clean"
}

unshare --mount debootstrap --variant=minbase bookworm slim
chroot slim sh -ec 'apt-get clean; useradd --create-home --uid 1000 node'
echo '127.0.0.1 localhost' > slim/etc/hosts
echo force-unsafe-io > slim/etc/dpkg/dpkg.cfg.d/unsafe-io
# Installing a package starts no service.
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin slim/usr/sbin/policy-rc.d
install "$2" slim/usr/local/bin/node
mkdir slim/usr/local/lib/node_modules
cp -rL "$3" slim/usr/local/lib/node_modules/npm
ln -s ../lib/node_modules/npm/bin/npm-cli.js slim/usr/local/bin/npm
extend full gcc libc6-dev
extend machine systemd systemd-sysv dbus procps curl openssl prometheus redis-tools
# These would change the kernel that the machine shares.
for unit in binfmt sysctl modules-load; do ln -s /dev/null "machine/etc/systemd/system/systemd-$unit.service"; done
mv "$1.partial" "$1"
