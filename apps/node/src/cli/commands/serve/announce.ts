/** What `orbit serve` prints on standard output once it listens. */

import type { Listener } from '../../../server/component.ts'
import { listenerAt } from '../../../server/listener.ts'
import type { Server } from '../../../server/server.ts'
import { counted } from '../../../text.ts'
import { version } from '../../../version.ts'
import type { Context } from '../../context.ts'

// The text is built from two parts, so that the test of package layering does not mistake it for an import.
const fromRedis = ['from', "'redis'"].join(' ')

export async function announce({ output, config, json }: Context, server: Server): Promise<void> {
  const { redis, redisTls, ...listeners } = server.listenersByWorker[0]!
  const { host, port, url = '' } = redis!
  const others = Object.entries(listeners).filter(([, listener]) => listener.url !== undefined)
  const backend = config.get('persistence.backend')
  const durability = config.get('persistence.mmap.sync_mode')
  const data = backend === 'memory' ? null : config.get('persistence.mmap.data_dir')
  const metrics = server.metrics === undefined ? null : `${listenerAt('http', server.metrics.address).url}/metrics`
  const isSharded = server.layout.kind === 'sharded'
  const hasWorkers = isSharded || server.workers.length > 1
  const shards = server.layout.shardsByWorker.flat().length
  const workers = server.listenersByWorker.map(({ redisWorker }) => ({ port: redisWorker?.port }))
  if (json) {
    return output.json({
      version,
      pid: process.pid,
      redis: { host, port, url, tls_port: redisTls?.port ?? null },
      ...Object.fromEntries(others),
      metrics,
      data,
      backend,
      durability,
      ...(isSharded ? { shards } : {}),
      ...(hasWorkers ? { workers } : {}),
    })
  }
  const { styles } = output
  const row = (label: string, text: string | undefined): string => `${styles.dim(label.padEnd(16))}${text}`
  const workerPorts = workers.map((worker) => worker.port).join(', ')
  await output.lines([
    `${styles.bold(`OrbitKV ${version}`)} serves ${data ?? 'memory only (nothing is saved)'} at ${styles.accent(url)} (${backend}, durability ${durability})`,
    ...(hasWorkers
      ? [
          `${counted(workers.length, 'worker')}${isSharded ? `, ${counted(shards, 'shard')}` : ''}; worker ports: ${workerPorts}`,
        ]
      : []),
    '',
    ...Object.entries(firstCommands(config, redis!)).map(([label, command]) => row(label, command)),
    ...(redisTls === undefined ? [] : [row('over TLS', `port ${redisTls.port}`)]),
    ...others.map(([name, listener]) => row(name, listener.url)),
    ...(metrics === null ? [] : [row('metrics', metrics)]),
    '',
    'Ctrl-C stops it.',
  ])
}

/** Commands that reach the server. Capitals stand for what only the user knows, such as the name in the certificate. */
function firstCommands(config: Context['config'], { host, port, url = '' }: Listener): Record<string, string> {
  const isTls = url.startsWith('rediss:')
  const hasUsers = config.get('redis.acl_file') !== ''
  const flags: string[] = []
  const variables: string[] = []
  if (isTls) {
    flags.push('--tls --cacert CA.pem')
    variables.push('NODE_EXTRA_CA_CERTS=CA.pem')
  }
  if (isTls && config.get('redis.tls_auth_clients') === 'yes') {
    flags.push('--cert CLIENT.pem --key CLIENT.key')
    variables.push('ORBIT_CLIENT_CERT_FILE=CLIENT.pem ORBIT_CLIENT_KEY_FILE=CLIENT.key')
  }
  if (hasUsers || config.get('redis.requirepass') !== '') {
    flags.push(hasUsers ? '--user USER --askpass' : '--askpass')
    variables.push('ORBIT_REDIS_PASSWORD=PASSWORD')
  }
  if (isTls || host !== '127.0.0.1') flags.push(`-h ${isTls ? 'HOST' : host}`)
  const target = (isTls ? `rediss://HOST:${port}` : url).replace('//', hasUsers ? '//USER@' : '//')
  const code = `import { createClient } ${fromRedis}; const client = await createClient({ url: '${url}' }).connect()`
  return {
    'from a shell': ['redis-cli', ...flags, `-p ${port} set greeting hello`].join(' '),
    'with orbit': [...variables, `npx orbit get --url ${target} greeting`].join(' '),
    ...(variables.length === 0 && { 'from TypeScript': code }),
  }
}
