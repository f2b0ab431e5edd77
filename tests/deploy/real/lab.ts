/** A copy of the repository, sandboxes, a container engine and the images. Only downloads stay afterwards, in the cache. */

import { spawnSync } from 'node:child_process'
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cacheFolder } from '../../../tools/cache.mjs'
import { onPath, unpackPrograms } from '../../../tools/debian.mjs'
import { root } from '../../support/files.ts'
import { lastRelease } from '../../upgrade/checkouts.ts'
import { Shell } from './shell.ts'

export const image = 'localhost/orbitkv-test:current'
export const releasedImage = 'localhost/orbitkv-test:released'
export const password = crypto.randomUUID()
export const hasDocker = spawnSync('docker', ['info']).status === 0

const isDebian = existsSync('/etc/debian_version') && readFileSync('/etc/debian_version', 'utf8').startsWith('12.')
export const noSandbox =
  !(process.getuid?.() === 0 && isDebian && existsSync('/sys/fs/cgroup/memory') && onPath('micromamba')) &&
  'a sandbox needs root, Debian 12, micromamba and version 1 of control groups'

const debianPackages = [
  'podman buildah runc netavark aardvark-dns catatonit tini debootstrap systemd-container',
  'containerd containernetworking-plugins iproute2 iptables conntrack',
].flatMap((line) => line.split(' '))
const condaPackages =
  'kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4 docker-compose=5.5.1 minio-server=2025.01.20.14.49.07'

export class Lab {
  /** Everybody may read it, because the root of a user namespace is not the machine's. */
  readonly folder = mkdtempSync(join(tmpdir(), 'orbit-lab-'))
  readonly host = new Shell([], {
    folder: this.folder,
    env: { LAB: this.folder, CACHE: join(cacheFolder, 'deploy'), PASSWORD: password, CLUSTER_SECRET: password },
  })
  /** Where `docker` works: on this machine, or else through Podman in a sandbox. */
  engine = this.host
  readonly #cleanups: (() => Promise<unknown>)[] = []

  /** `archive` keeps the image of this checkout between runs: it is loaded if it exists, and written otherwise. */
  async open(archive = join(this.folder, 'current.tar')): Promise<void> {
    chmodSync(this.folder, 0o755)
    await this.host.run(`mkdir -p source released "$CACHE"
      git -C '${root}' ls-files -z --cached --others --exclude-standard | tar -C '${root}' -c --null -T - | tar -x -C source
      git -C '${root}' archive ${lastRelease} | tar -x -C released
      ln -s source/deploy`)
    let online = this.host
    if (!noSandbox) {
      await this.#installTools()
      const sandbox = await this.sandbox(0)
      await sandbox.online.run(`[ -d "$CACHE/roots" ] ||
        source/tests/deploy/real/roots.sh "$CACHE/roots" '${process.execPath}' "$(dirname "$(realpath "$(command -v npm)")")/.."`)
      if (!hasDocker) [this.engine, online] = [sandbox.shell, sandbox.online]
    }
    if (hasDocker) this.#cleanups.push(() => this.host.run(`docker rmi --force ${image} ${releasedImage}`))
    else await this.#importStandIns()
    const network = hasDocker ? '' : '--pull=never --network=host --dns=none -v /etc/resolv.conf:/etc/resolv.conf:ro'
    const build = (tag: string, folder: string, saved: string) =>
      online.run(`if [ -f "${saved}" ]; then docker load -i "${saved}"; else
        (cd ${folder} && docker build ${network} -f deploy/Dockerfile -t ${tag} .)
        docker save ${tag} > "${saved}.partial" && mv "${saved}.partial" "${saved}"; fi`)
    await build(releasedImage, 'released', `$CACHE/${lastRelease}.tar`)
    await build(image, 'source', archive)
    if (!hasDocker) await this.#serveDockerApi()
  }

  /** See sandbox.sh. */
  async sandbox(rootId: number): Promise<{ shell: Shell; online: Shell }> {
    const folder = mkdtempSync(join(tmpdir(), 'orbit-sandbox-'))
    const script = this.host.within([join(this.folder, 'source/tests/deploy/real/sandbox.sh')], {
      SANDBOX: folder,
      HOME: folder,
      ROOT_ID: String(rootId),
      LAYERS: `${this.folder}/layer:${cacheFolder}/deploy/debian/root`,
      PATH: `/usr/local/bin:/usr/sbin:/usr/bin:${process.env.PATH}`,
      KUBECONFIG: join(folder, '.kube/config'),
      DOCKER_HOST: 'unix:///run/podman.sock',
      STORAGE_DRIVER: 'overlay',
    })
    // The shell in between is killed when this process exits, and the script then cleans up.
    const holder = script.start(['eval', '"$0" hold; exit'])
    this.#cleanups.push(() => {
      holder.child.stdin?.end()
      return holder.finished
    })
    await holder.says(/ready/)
    return { shell: script.within(['run']), online: script.within(['online']) }
  }

  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.reverse()) await cleanup()
    rmSync(this.folder, { recursive: true })
  }

  /** The tools are unpacked into the cache. Only a sandbox sees them at their usual paths. */
  async #installTools(): Promise<void> {
    const folder = join(cacheFolder, 'deploy/debian')
    unpackPrograms({ title: 'the container engines', folder, packages: debianPackages, programs: {} })
    await this.host.run(`[ -x "$CACHE/conda/bin/kubelet" ] || MAMBA_ROOT_PREFIX="$CACHE/../mamba" CONDA_REGISTER_ENVS=false \\
        micromamba create --yes --quiet --prefix "$CACHE/conda" --channel conda-forge ${condaPackages}
      mkdir -p layer/usr/local/bin layer/etc/containers
      cp -a "$CACHE"/debian/root/{bin,sbin,lib} layer/usr
      cp -L /etc/{hosts,resolv.conf} layer/etc
      cd layer/usr/local/bin
      cp -L "$CACHE"/conda/bin/{kube{ctl,let,-*},helm,etcd,coredns,docker-compose,minio} .
      for name in ip{,6}tables{,-save,-restore}; do ln -s /usr/sbin/xtables-nft-multi $name; done
      printf '#!/bin/sh\\n[ "$1" = compose ] || exec podman "$@"\\nshift\\nexec docker-compose "$@"\\n' | install /dev/stdin docker
      cat > "$LAB/layer/etc/containers/containers.conf" << END
      containers = { default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=20000:20000"], log_driver = "k8s-file" }
      network = { network_backend = "netavark", network_config_dir = "/var/lib/containers/networks" }
      engine = { runtime = "runc", cgroup_manager = "cgroupfs", events_logger = "file", pull_policy = "never" }\nEND`)
  }

  /** Nothing is pulled, so Debian's and conda-forge's programs take the names of the images that deploy/ uses. */
  async #importStandIns(): Promise<void> {
    await this.engine.run(`bases=($(awk '/^FROM/ { print $2 }' deploy/Dockerfile))
      path='ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin'
      tar -c -C "$CACHE/roots/full" . -C /etc/ssl/certs ca-certificates.crt |
        podman import -c "$path" -c 'ENV NODE_EXTRA_CA_CERTS=/ca-certificates.crt' - "\${bases[0]}"
      tar -c -C "$CACHE/roots/slim" . | podman import -c "$path" - "\${bases[1]}"
      stand_in() {
        mkdir $1 && cp "$2/$1" $1
        printf "FROM \${bases[1]}\\nCOPY $1 /usr/local/bin/\\n$3" > $1/Dockerfile
        podman build --pull=never --network=none -t "$(grep -oP "image: \\K.*$1.*" deploy/compose/compose.yaml)" $1
      }
      stand_in etcd /usr/local/bin
      stand_in prometheus "$CACHE/roots/machine/usr/bin" 'RUN install -d -o nobody /prometheus\\nUSER nobody'`)
  }

  /** From here on, a name that no container has is refused inside the sandbox. */
  async #serveDockerApi(): Promise<void> {
    await this.engine.run(`ip address add 10.79.0.53/32 dev lo
      echo 'nameserver 10.79.0.53' > /run/resolv.conf && mount --bind /run/resolv.conf /etc/resolv.conf
      printf '. {\\nbind 10.79.0.53\\ntemplate ANY ANY {\\nrcode NXDOMAIN\\n}\\n}\\n' > /run/Corefile
      setsid coredns -conf /run/Corefile &> /var/log/coredns.log &
      setsid podman system service --time 0 $DOCKER_HOST &> /var/log/podman.log &
      until [ -S /run/podman.sock ]; do kill -0 $!; sleep 0.2; done`)
  }
}
