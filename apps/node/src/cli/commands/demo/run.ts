/** `orbit demo`: the development cluster with its own configuration and sample traffic. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { extname, join } from 'node:path'
import { stringify } from 'smol-toml'
import { loadConfig } from '../../../config/load.ts'
import { table } from '../../../text.ts'
import { parseArguments } from '../../args/parse.ts'
import type { Context } from '../../context.ts'
import { clusterCommand } from '../cluster/command.ts'
import { dev, type Started } from '../cluster/dev.ts'
import { seedApplication, seedCollections, seedEtcd } from './samples.ts'
import { midCents, Traffic } from './traffic.ts'

export async function demo(context: Context): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'orbit-demo-'))
  try {
    // Drop the user's ORBIT_* variables, which could send sample data to a real backup target or coordinator.
    const inherited = Object.entries(context.env).filter(([name]) => !name.startsWith('ORBIT_'))
    const env = Object.fromEntries(inherited)
    const port = context.args.number('port')
    const portFlag = port === undefined ? [] : [`--port=${port}`]
    const args = parseArguments(clusterCommand, ['dev', `--config=${writeConfig(directory)}`, ...portFlag])
    const config = loadConfig({ env, folder: directory, args })
    return await dev({ ...context, args, env, config }, async (_, coordinator, nodes) => {
      const traffic = new Traffic(
        nodes.map(({ http }) => http.url),
        context.clock,
        context.interrupts.signal,
      )
      await Promise.all([
        traffic.seed(),
        seedCollections(nodes[0].redis.url, context.clock),
        seedEtcd(nodes[0].etcd.url),
        seedApplication(nodes[0].http.url, context.clock),
      ])
      await announce(context, coordinator.url, nodes)
      await traffic.run()
    })
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

function writeConfig(directory: string): string {
  const file = join(directory, 'orbit.toml')
  const ordersFile = join(directory, 'orders.toml')
  const instruments = Object.keys(midCents).map((name) => [name, { tick: '0.01', lot: '1' }])
  writeFileSync(ordersFile, stringify({ instruments: Object.fromEntries(instruments) }))
  const settings = {
    persistence: { mmap: { data_dir: directory } },
    cluster: { shards: 6 },
    etcd: { port: 0 },
    orders: { file: ordersFile, port: -1 },
    backup: { target: join(directory, 'backups') },
    actors: { module: join(import.meta.dirname, `actors${extname(import.meta.filename)}`) },
  }
  writeFileSync(file, stringify(settings))
  return file
}

function announce({ output, json }: Context, coordinator: string, started: readonly Started[]): Promise<void> {
  const nodes = started.map(({ pid, redis, http }, index) => ({
    id: `node-${index + 1}`,
    pid,
    redis: redis.url,
    http: http.url,
  }))
  if (json) return output.json({ coordinator, nodes })
  const { styles } = output
  return output.lines([
    `${styles.bold('OrbitKV demo')}: open ${styles.accent(nodes[0].http)}`,
    '',
    ...table([
      ['write a key', `redis-cli -p ${started[0].redis.port} set greeting hello`],
      ['list records', `orbit scan --url ${nodes[0].http} --keyspace issues --limit 5`],
      // Do not suggest killing the first node, which serves the console.
      ['watch a failover', `kill -9 ${nodes[1].pid}   (${nodes[1].id}; it returns after 10 s)`],
    ]),
    '',
    'Ctrl-C stops it and deletes its data.',
  ])
}
