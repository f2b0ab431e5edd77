/** Generates a server's configuration, files and data directory, with the slips that operators make. */

import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import type { Random } from '@orbitkv/base'
import { makeAuthority } from '@orbitkv/runtime/certificates'
import { orbitOk } from '../support/orbit.ts'

export type Settings = Record<string, string | number | boolean>
export type Certificates = ReturnType<typeof makeCertificates>

/** Another program listens on this port. */
export const takenPort = 7999
export const coordinator = 'http://127.0.0.1:2479'
const adminLine = 'user admin on >secret ~* &* +@all\n'
const defaultLines = [
  '',
  'user default off\n',
  'user default on >listed ~* +@all\n',
  'user default on nopass ~* +@all\n',
]

export function makeCertificates(folder: string) {
  const authority = makeAuthority(folder, 'own')
  const [server, client] = [authority.issue('server'), authority.issue('client')]
  const lockedKeyFile = join(folder, 'locked.key')
  execFileSync('openssl', ['pkey', '-in', server.keyFile, '-aes256', '-passout', 'pass:phrase', '-out', lockedKeyFile])
  return { authority, server, client, lockedKeyFile }
}

export class Setup {
  readonly folder: string
  readonly settings: Settings = {}
  /** What was done besides the settings, for the message of a failure. */
  readonly story: string[] = []
  /** The password of the stored default user, or `off`. */
  storedDefault: string | undefined
  readonly #random: Random
  readonly #certificates: Certificates

  constructor(folder: string, random: Random, certificates: Certificates) {
    this.folder = folder
    this.#random = random
    this.#certificates = certificates
  }

  get isCluster(): boolean {
    return 'cluster.coordinator' in this.settings
  }

  /** The login of a user who may do everything after a start. */
  get login(): { username?: string; password?: string } {
    if ('redis.acl_file' in this.settings) return { username: 'admin', password: 'secret' }
    const password = this.settings['redis.requirepass'] ?? this.storedDefault
    return password === undefined ? {} : { password: String(password) }
  }

  async generate(clusterName: string | undefined): Promise<void> {
    const random = this.#random
    const { settings } = this
    const { authority, server } = this.#certificates
    const maybe = (oneIn: number, more: Settings): boolean =>
      random.chance(oneIn) && Boolean(Object.assign(settings, more))
    const host = (): string => random.pick(['127.0.0.1', '0.0.0.0', '0.0.0.0', 'localhost'])
    const tls = (prefix: string): Settings => ({
      [`${prefix}_cert_file`]: server.certificateFile,
      [`${prefix}_key_file`]: server.keyFile,
    })
    maybe(2, { 'redis.host': host() })
    maybe(2, { 'redis.requirepass': 'first' })
    maybe(5, { 'redis.protected_mode': false })
    if (maybe(2, { 'redis.acl_file': 'users.acl' }))
      this.writeUsers(
        `${'redis.requirepass' in settings && !random.chance(4) ? '' : random.pick(defaultLines)}user shop on >old ~shop:* +get\n`,
      )
    if (maybe(2, { 'redis.tls_port': random.pick([7380, 7480, 7480]), ...tls('redis.tls') })) {
      settings['redis.tls_auth_clients'] = random.pick(['no', 'optional', 'yes'])
      settings['redis.tls_ca_cert_file'] = authority.certificateFile
      maybe(2, { 'redis.tls_only': true })
    }
    const hasTls = 'redis.tls_port' in settings
    if (maybe(2, { 'http.port': 8080 })) {
      maybe(3, { 'http.host': host() })
      maybe(hasTls ? 3 : 20, { 'http.tls': true })
    }
    if (maybe(3, { 'etcd.port': 2379, 'etcd.host': host() }) && maybe(2, tls('etcd.tls')))
      maybe(2, { 'etcd.tls_ca_cert_file': authority.certificateFile })
    if (maybe(4, { 'orders.file': 'orders.toml', 'orders.port': 7377 })) {
      this.write('orders.toml', '[instruments.X]\ntick = "1"\nlot = "1"\n')
      maybe(3, { 'orders.host': host() })
      maybe(hasTls ? 3 : 20, { 'orders.tls': true })
    }
    maybe(3, { 'monitoring.metrics_endpoint': `${host()}:9479` })
    maybe(8, { 'server.worker_port': 7700 })
    if (clusterName !== undefined && random.chance(8)) {
      const cluster = { coordinator, name: clusterName, size: 1, shards: 2, port: 7390 }
      for (const [name, value] of Object.entries(cluster)) settings[`cluster.${name}`] = value
      maybe(2, { 'server.workers': 2 })
    } else await this.#prepareDirectory()
    if (random.chance(3)) this.slip()
    this.save()
  }

  /** Makes one mistake, which need not be fatal. */
  slip(): void {
    const random = this.#random
    const { settings } = this
    const { lockedKeyFile, client } = this.#certificates
    const present = (pattern: RegExp, fallback: string): string =>
      random.pick([...Object.keys(settings).filter((key) => pattern.test(key)), fallback])
    const set = (key: string, value: Settings[string]) => (): unknown => Object.assign(settings, { [key]: value })
    const slips = [
      set(
        present(/^(http|etcd|orders)\.port|tls_port/, 'http.port'),
        random.pick([7379, 7380, 7381, 8080, 9090, 9479]),
      ),
      set(present(/^(http|etcd|orders)\.port|tls_port/, 'redis.port'), takenPort),
      set('monitoring.metrics_endpoint', `127.0.0.1:${random.pick([takenPort, 7379])}`),
      set(
        present(/\.host$/, 'redis.host'),
        random.pick(['127.0.0.1 127.0.0.2', '192.0.2.77', '127.0.0.1:7379', '0.0.0.0']),
      ),
      set(present(/_key_file$/, 'redis.tls_key_file'), random.pick([lockedKeyFile, client.keyFile, 'absent.key'])),
      set(present(/_cert_file$/, 'etcd.tls_cert_file'), 'absent.pem'),
      set('access.audit_file', random.pick(['absent/audit.log', 'audit.log'])),
      set('server.workers', random.between(2, 3)),
      set('server.shards', random.between(1, 3)),
      set('server.wrokers', 2),
      set('backup.target', random.pick(['backups', 'other-backups', 'off', 's3://Not_A_Bucket'])),
      () => {
        this.write('backup.key', 'ab'.repeat(32))
        settings['backup.key_file'] = 'backup.key'
      },
      () => delete settings['backup.target'],
      set('redis.port', 65_535),
      set('persistence.backend', random.pick(['lsm_tree', 'mmap'])),
      set('persistence.mmap.create_if_missing', false),
      set('persistence.mmap.data_dir', random.pick(['.', 'orbit.toml', 'elsewhere'])),
      () => delete settings['redis.requirepass'],
      () =>
        'redis.acl_file' in settings &&
        this.writeUsers(random.pick(['user shop on +gte\n', 'user shop on db=1\n', ''])),
      () => 'orders.file' in settings && this.write('orders.toml', '[instruments.X]\ntick = 1x\n'),
    ]
    random.pick(slips)()
  }

  writeUsers(others: string): void {
    this.write('users.acl', adminLine + others)
  }

  write(name: string, text: string): void {
    this.story.push(`${name}: ${JSON.stringify(text)}`)
    // An editor or a deployment replaces a file in one step.
    fs.writeFileSync(join(this.folder, `${name}.new`), text)
    fs.renameSync(join(this.folder, `${name}.new`), join(this.folder, name))
  }

  save(): void {
    const lines = Object.entries(this.settings).map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`)
    this.write('orbit.toml', lines.join(''))
  }

  /** Backs the store up, and then perhaps puts something else in its place. */
  async #prepareTarget(): Promise<void> {
    const { folder } = this
    const run = (line: string) => orbitOk(line.split(' '), { folder })
    const kind = this.#random.pick(['none', 'own', 'own', 'old copy', 'restored', 'lost'])
    this.story.push(`target: ${kind}`)
    if (kind === 'none') return
    this.settings['backup.target'] = 'backups'
    if (kind === 'old copy') fs.cpSync(join(folder, 'data'), join(folder, 'copy'), { recursive: true })
    await run('put key newer')
    await run('backup --to backups')
    if (kind !== 'own') fs.rmSync(join(folder, 'data'), { recursive: true })
    if (kind === 'old copy') fs.renameSync(join(folder, 'copy'), join(folder, 'data'))
    if (kind === 'restored') await run('restore --from backups')
  }

  async #prepareDirectory(): Promise<void> {
    const random = this.#random
    const { folder } = this
    const kind = random.pick(['new', 'new', 'new', 'single', 'single', 'sharded', 'lsm_tree'])
    const flaw = random.chance(6)
    this.story.push(`directory: ${kind}${flaw ? ', flawed' : ''}`)
    const data = join(folder, 'data')
    if (kind === 'new') {
      if (random.chance(3)) this.settings[random.pick(['server.workers', 'server.shards'])] = 2
      if (flaw) fs.mkdirSync(join(data, random.pick(['lost+found', 'photos'])), { recursive: true })
      return
    }
    const env = kind === 'lsm_tree' ? { ORBIT_PERSISTENCE_BACKEND: kind } : {}
    await orbitOk(['put', 'key', 'value', '--data', kind === 'sharded' ? 'whole' : 'data'], { folder, env })
    if (kind === 'sharded') await orbitOk(['convert', '--data', 'whole', '--shards', '2', '--into', 'data'], { folder })
    if (!flaw) return this.#prepareTarget()
    if (kind === 'sharded' && random.chance(2)) fs.rmSync(join(data, 'shard-001'), { recursive: true })
    else if (random.chance(2)) fs.rmSync(join(data, kind === 'sharded' ? 'shards.json' : 'orbit.json'))
    else fs.writeFileSync(join(data, kind === 'sharded' ? 'shards.json' : 'orbit.json'), '{')
  }
}
