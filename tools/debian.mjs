// @ts-check
/**
 * The programs that tests take from Debian 12. They are downloaded and unpacked into the cache, with the libraries that the
 * machine lacks. That needs no root, runs no package's scripts and changes nothing outside the cache.
 *
 * On any other system, tests use the programs on the PATH, and skip by name without them.
 */

import { spawnSync } from 'node:child_process'
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cacheFolder, debianBinFolder, proxiesBinFolder } from './cache.mjs'
import { runTool, ToolError } from './toolchain.mjs'

/**
 * The upstream version is pinned, but not Debian's revision, because the archive keeps only the newest. For the same
 * reason Chromium cannot be pinned at all: its security updates are new versions.
 */
const packages = [
  'redis-server=5:7.0.15-*',
  'redis-tools=5:7.0.15-*',
  'prometheus=2.42.0+*',
  'etcd-server=3.4.23-*',
  'etcd-client=3.4.23-*',
  'clickhouse-server=18.16.1+*',
  'clickhouse-common=18.16.1+*',
  'lmdb-utils=0.9.24-*',
  'python3-celery=5.2.6-*',
  'python3-redis=4.3.4-*',
  'python3-rq=1.13.0-*',
  'strace=6.1-*',
  'chromium',
  'chromium-common',
  'fonts-dejavu-core',
]

/** The path of each program in its package. */
const programs = {
  'redis-server': 'usr/bin/redis-server',
  'redis-cli': 'usr/bin/redis-cli',
  'redis-benchmark': 'usr/bin/redis-benchmark',
  prometheus: 'usr/bin/prometheus',
  promtool: 'usr/bin/promtool',
  etcd: 'usr/bin/etcd',
  etcdctl: 'usr/bin/etcdctl',
  'clickhouse-server': 'usr/sbin/clickhouse-server',
  mdb_load: 'usr/bin/mdb_load',
  strace: 'usr/bin/strace',
  chromium: 'usr/lib/chromium/chromium',
  'debian-python3': 'usr/bin/python3.11',
}

/** Each set has a folder, so that a change of one does not download the other again. */
const servers = {
  title: 'Redis, etcd, Prometheus, ClickHouse, Chromium and others',
  folder: dirname(debianBinFolder),
  packages,
  programs: /** @type {Record<string, string>} */ (programs),
}
const proxies = {
  title: 'nginx and HAProxy',
  folder: dirname(proxiesBinFolder),
  packages: ['nginx=1.22.1-*', 'haproxy=2.6.12-*'],
  programs: { nginx: 'usr/sbin/nginx', haproxy: 'usr/sbin/haproxy' },
}

/** Debian 12 and conda-forge have only etcd 3.4. This one needs no newer library, and is not put on the PATH. */
const newerEtcd = {
  title: 'etcd 3.5',
  folder: join(cacheFolder, 'debian-etcd'),
  suite: 'trixie',
  packages: ['etcd-server=3.5.16-*'],
  programs: { etcd: 'usr/bin/etcd' },
}
export const newerEtcdProgram = join(newerEtcd.folder, 'bin', 'etcd')

/** Its programs find their files relative to themselves, so tests run them from the unpacked tree. */
const postgres = {
  title: 'PostgreSQL',
  folder: join(cacheFolder, 'debian-postgres'),
  packages: ['postgresql-15', 'postgresql-client-15'],
  programs: {},
}
export const postgresRoot = join(postgres.folder, 'root')

/** Unpacks the programs, unless the cache has them. @param {typeof servers & { suite?: string }} set */
export function unpackPrograms(set) {
  const { title, folder, packages, programs } = set
  const stamp = JSON.stringify({ packages, programs })
  if (existsSync(join(folder, 'stamp')) && readFileSync(join(folder, 'stamp'), 'utf8') === stamp) return
  if (!existsSync('/etc/debian_version') || !readFileSync('/etc/debian_version', 'utf8').startsWith('12.')) return
  console.log(`setup: unpacking ${title} into ${folder}`)
  mkdirSync(cacheFolder, { recursive: true })
  const staging = mkdtempSync(`${folder}-`)
  try {
    for (const archive of download(join(staging, 'apt'), packages, set.suite))
      execute('dpkg-deb', ['--extract', archive, join(staging, 'root')])
    rmSync(join(staging, 'apt'), { recursive: true })
    writeScripts(staging, set)
    writeFileSync(join(staging, 'stamp'), stamp)
    rmSync(folder, { recursive: true, force: true })
    renameSync(staging, folder)
  } finally {
    rmSync(staging, { recursive: true, force: true })
  }
}

/**
 * Downloads the packages and their missing dependencies, with lists of its own. From another `suite` of the machine's mirror,
 * it takes only the packages themselves.
 * @param {string} state @param {string[]} packages @param {string} [suite]
 */
function download(state, packages, suite) {
  for (const name of ['lists', 'archives']) mkdirSync(join(state, name, 'partial'), { recursive: true })
  const settings = [
    `Dir::State::Lists=${state}/lists`,
    `Dir::State::Extended_States=${state}/extended_states`,
    `Dir::Cache=${state}`,
    'Debug::NoLocking=true',
    // Root's downloads otherwise run as a user who may not enter root's cache.
    'APT::Sandbox::User=root',
  ]
  // The machine's hooks would run after the update, and change its own caches.
  writeFileSync(join(state, 'apt.conf'), '#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n')
  const options = ['--quiet=2', '--config-file', join(state, 'apt.conf'), ...settings.flatMap((one) => ['-o', one])]
  execute('apt-get', [...options, 'update'])
  const flags = ['--download-only', '--reinstall', '--no-install-recommends', '--allow-downgrades']
  if (suite === undefined) execute('apt-get', [...options, 'install', ...flags, ...packages])
  else {
    const query = ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian']
    const [mirror] = execute('apt-get', [...options, ...query]).split('\n')
    const keys = '/usr/share/keyrings/debian-archive-keyring.gpg'
    writeFileSync(join(state, 'sources.list'), `deb [signed-by=${keys}] ${mirror} ${suite} main\n`)
    options.push('-o', `Dir::Etc::SourceList=${state}/sources.list`, '-o', 'Dir::Etc::SourceParts=-')
    execute('apt-get', [...options, 'update'])
    execute('apt-get', [...options, 'download', ...packages], join(state, 'archives'))
  }
  // The C library must be the one of the machine's loader.
  const names = readdirSync(join(state, 'archives')).filter((name) => name.endsWith('.deb') && !/^libc6[_-]/.test(name))
  return names.map((name) => join(state, 'archives', name))
}

/**
 * Writes a script for each program, which gives it the unpacked libraries, fonts and Python modules.
 * @param {string} staging @param {typeof servers} set
 */
function writeScripts(staging, { folder, programs }) {
  const root = join(folder, 'root')
  const architecture = readdirSync(join(staging, 'root/usr/lib')).find((name) => name.endsWith('-linux-gnu'))
  const libraries = [`usr/lib/${architecture}`, `usr/lib/${architecture}/pulseaudio`, `lib/${architecture}`, 'usr/lib']
  const variables = {
    LD_LIBRARY_PATH: libraries.map((path) => join(root, path)).join(':'),
    PYTHONPATH: join(root, 'usr/lib/python3/dist-packages'),
    FONTCONFIG_FILE: join(folder, 'fonts.conf'),
  }
  const fonts = `<fontconfig><dir>${root}/usr/share/fonts</dir><cachedir>${folder}/fonts</cachedir></fontconfig>\n`
  writeFileSync(join(staging, 'fonts.conf'), fonts)
  const quote = (/** @type {string} */ text) => `'${text.replaceAll("'", `'\\''`)}'`
  const exports = Object.entries(variables).map(([name, value]) => `export ${name}=${quote(value)}\n`)
  mkdirSync(join(staging, 'bin'))
  for (const [name, path] of Object.entries(programs)) {
    // A dependency that the machine has, such as Python, was not downloaded.
    const program = existsSync(join(staging, 'root', path)) ? join(root, path) : `/${path}`
    const script = `#!/bin/sh\n${exports.join('')}exec ${quote(program)} "$@"\n`
    writeFileSync(join(staging, 'bin', name), script, { mode: 0o755 })
  }
}

/** @param {string} command */
export function onPath(command) {
  return (process.env.PATH ?? '').split(delimiter).some((entry) => {
    try {
      accessSync(join(entry || '.', command), constants.X_OK)
      return true
    } catch {
      return false
    }
  })
}

/** Prints the command's output only if it fails. @param {string} command @param {string[]} args @param {string} [cwd] */
export function execute(command, args, cwd) {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
  const { status, error, stdout, stderr } = spawnSync(command, args, { encoding: 'utf8', env, cwd })
  if (!error && status === 0) return stdout
  console.error(`${stdout ?? ''}${stderr ?? ''}`)
  throw new ToolError(`${command} failed (${error?.message ?? `exit code ${status}`}); see its messages above`)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await runTool(() => {
    for (const set of [servers, proxies, newerEtcd, postgres]) unpackPrograms(set)
    return 0
  })
}
