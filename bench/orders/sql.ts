/** SQLite and MariaDB with the order store's indexes: one durable transaction for each batch. They record no events. */

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { userInfo } from 'node:os'
import { createInterface } from 'node:readline'
import type { Command, Placement } from 'orbitkv/orders'
import { requirePeer } from '../engines/peers.ts'
import { peersEnvironment, peersPrefix } from '../harness/debian.ts'
import { outputOf } from '../harness/machine.ts'
import { instruments, measure, Workload } from './workload.ts'

export interface SqlPeer {
  round(seconds: number): Promise<number>
  close(): unknown
}

const table = `CREATE TABLE orders (id INTEGER PRIMARY KEY, instrument VARCHAR(32), user VARCHAR(32), client_id VARCHAR(36),
  side TINYINT, state TINYINT, price BIGINT, quantity BIGINT, filled BIGINT, version INT, created BIGINT, updated BIGINT)`
const uniqueIndex = 'CREATE UNIQUE INDEX by_client ON orders (instrument, user, client_id)'

/** The workload after orders 1 to `liveOrders`, and a query for their rows, given a table of those numbers in `seq`. */
function preloaded(liveOrders: number, numbers: string): { workload: Workload; rows: string } {
  const live = Array.from({ length: liveOrders }, (_, i) => (i + 1) * instruments.length)
  const workload = new Workload(liveOrders, { live, placed: liveOrders })
  // Remainders by different primes, so that the columns are scattered and independent.
  const scattered = (prime: number, count: number): string => `(seq * 2654435761 % ${prime} % ${count})`
  const tick = scattered(1_000_003, 2000)
  const columns = [
    'seq',
    `concat('SYM', ${scattered(999_983, instruments.length)})`,
    `concat('user-', ${scattered(999_979, workload.users.length)})`,
    "concat('o-', seq)",
    `${tick} >= 1000, 0, 9000 + ${tick}, 1 + seq % 500, 0, 1, ${Date.now()}, ${Date.now()}`,
  ]
  return { workload, rows: `SELECT ${columns.join(', ')} FROM ${numbers}` }
}

/** Returns a placement's row, and records the order as live. */
function rowOf(workload: Workload, placement: Placement): (string | number)[] {
  const { instrument, user, clientOrderId, side, price, quantity } = placement
  const id = Number(clientOrderId.slice(2))
  const now = Date.now()
  workload.notePlaced(placement, id)
  return [
    id,
    instrument,
    user,
    clientOrderId,
    Number(side === 'sell'),
    0,
    Number(price.replace('.', '')),
    Number(quantity),
    0,
    1,
    now,
    now,
  ]
}

interface Sqlite {
  exec(sql: string): void
  prepare(sql: string): { run(...values: unknown[]): unknown }
  transaction<Input>(run: (input: Input) => void): (input: Input) => void
  close(): void
}

export function openSqlite(folder: string, liveOrders: number): SqlPeer {
  const db = new (requirePeer('better-sqlite3') as new (path: string) => Sqlite)(`${folder}/orders.db`)
  db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -1000000; ${table}`)
  const insert = db.prepare('INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)')
  const cancel = db.prepare(
    'UPDATE orders SET state = 3, version = version + 1, updated = ? WHERE id = ? AND state = 0',
  )
  const { workload, rows } = preloaded(liveOrders, 'numbers')
  const run = db.transaction((batch: Command[]) => {
    for (const command of batch) {
      if (command.type === 'place') insert.run(rowOf(workload, command))
      else if (command.type === 'cancel') cancel.run(Date.now(), command.id)
    }
  })
  const numbers = `numbers(seq) AS (SELECT 1 UNION ALL SELECT seq + 1 FROM numbers WHERE seq < ${liveOrders})`
  db.exec(`WITH RECURSIVE ${numbers} INSERT INTO orders ${rows}`)
  db.exec(`${uniqueIndex}; CREATE INDEX by_user ON orders (user, instrument) WHERE state = 0;
    CREATE INDEX by_level ON orders (instrument, side, price) WHERE state = 0; PRAGMA wal_checkpoint(TRUNCATE)`)
  return { round: (seconds) => measure(workload, seconds, 1, run), close: () => db.close() }
}

/** The output of `mariadbd --version`, or an empty string if it is not installed. */
export function mariaDbVersion(): string {
  return outputOf('mariadbd', ['--no-defaults', '--version'], peersEnvironment())
}

/** Over a Unix socket, through MariaDB's own client, with one multi-row statement for each kind of command. */
export async function openMariaDb(folder: string, liveOrders: number, connections: number): Promise<SqlPeer> {
  const shared = ['--no-defaults', `--datadir=${folder}/mariadb`, `--user=${userInfo().username}`]
  const socket = `--socket=${folder}/mariadb.sock`
  const env = peersEnvironment()
  const base = existsSync(peersPrefix) ? [`--basedir=${peersPrefix}`] : []
  execFileSync('mariadb-install-db', [...shared, ...base, '--skip-test-db'], { env, stdio: 'ignore' })
  const tuning = ['--innodb-buffer-pool-size=1G', '--innodb-log-file-size=1G', '--innodb-flush-log-at-trx-commit=1']
  const server = spawn(
    'mariadbd',
    [...shared, ...base, socket, '--skip-networking', '--skip-grant-tables', ...tuning],
    { env },
  )
  process.once('exit', () => server.kill('SIGKILL'))
  for await (const line of createInterface({ input: server.stderr })) if (line.includes('ready for connections')) break
  server.stderr.resume()
  const idle = Array.from({ length: connections }, () => {
    const client = spawn('mariadb', ['--no-defaults', socket, '--batch', '--unbuffered', '--skip-column-names'], {
      env,
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    return { input: client.stdin, lines: createInterface({ input: client.stdout })[Symbol.asyncIterator]() }
  })
  const query = async (sql: string): Promise<void> => {
    const client = idle.shift()!
    client.input.write(`${sql}; SELECT 1;\n`)
    if ((await client.lines.next()).done) throw new Error('MariaDB refused a statement')
    idle.push(client)
  }
  const { workload, rows: loaded } = preloaded(liveOrders, `seq_1_to_${liveOrders}`)
  const run = (batch: Command[]): Promise<void> => {
    const rows = batch.flatMap((one) =>
      one.type === 'place' ? `(${JSON.stringify(rowOf(workload, one)).slice(1, -1)})` : [],
    )
    const ids = batch.flatMap((one) => (one.type === 'cancel' ? one.id! : []))
    const cancel = `UPDATE orders SET state = 3, version = version + 1, updated = ${Date.now()} WHERE id IN (${[0, ...ids]}) AND state = 0`
    return query(`BEGIN; INSERT INTO orders VALUES ${rows}; ${cancel}; COMMIT`)
  }
  for (const _ of Array(connections)) {
    await query(
      'CREATE DATABASE IF NOT EXISTS bench; USE bench; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED',
    )
  }
  await query(`${table} CHARACTER SET latin1 COLLATE latin1_bin`)
  await query(`INSERT INTO orders ${loaded}`)
  // MariaDB has no partial indexes.
  await query(
    `${uniqueIndex}; ALTER TABLE orders ADD INDEX (user, instrument, state), ADD INDEX (instrument, side, state, price)`,
  )
  return {
    round: (seconds) => measure(workload, seconds, connections, run),
    close() {
      for (const { input } of idle) input.end()
      return server.kill('SIGKILL') && once(server, 'exit')
    },
  }
}
