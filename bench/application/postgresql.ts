/** The shop on PostgreSQL, through the `postgres` client with prepared statements and a connection for each caller, up to 32. */

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, cpSync, existsSync, readFileSync } from 'node:fs'
import { machine } from 'node:os'
import { join } from 'node:path'
import postgres from 'postgres'
import { freePort } from '../../tests/support/ports.ts'
import { eventually } from '../../tests/support/wait.ts'
import { cacheFolder } from '../../tools/cache.mjs'
import { unpackPrograms } from '../../tools/debian.mjs'
import { cpuSeconds } from '../harness/process-stats.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type After, Customers, openingBalance, pageEntries, revived, type Shop, tablesOf, type User } from './shop.ts'

const connectionsMax = 32
const loadedAtOnce = 1000
const nobody = 65_534
const unpacked = {
  title: 'PostgreSQL',
  folder: join(cacheFolder, 'debian-postgresql'),
  packages: ['postgresql-15'],
  programs: {},
}

export async function postgresqlShop(count: number, callers: number, after: After): Promise<Shop> {
  const { port, pid } = await startServer(after)
  const sql = postgres({
    host: '127.0.0.1',
    port,
    user: 'shop',
    database: 'postgres',
    max: Math.min(connectionsMax, callers),
  })
  after(() => sql.end())
  await eventually(() =>
    sql`select 1`.then(
      () => true,
      () => false,
    ),
  )
  for (const table of tablesOf('jsonb')) await sql.unsafe(table)
  const customers = new Customers(count)
  const json = (value: object) => sql.json(value as postgres.JSONValue)
  const rowOf = (id: string, user: User) => ({ id, email: user.email, city: user.city, doc: json(user) })
  for (let first = 0; first < count; first += loadedAtOnce) {
    const numbers = Array.from({ length: Math.min(loadedAtOnce, count - first) }, (_, at) => first + at)
    await sql`insert into users ${sql(numbers.map((one) => rowOf(customers.idOf(one), customers.userOf(one))))}`
    await sql`insert into balances ${sql(numbers.map((one) => ({ id: customers.idOf(one), n: openingBalance })))}`
  }
  await sql`vacuum analyze`
  const increment = (id: string) =>
    sql`insert into counters values (${id}, 1) on conflict (id) do update set n = counters.n + 1 returning n`
  return {
    serverSeconds: () => [pid, ...childrenOf(pid)].reduce((sum, one) => sum + secondsOf(one), 0),
    total: async () => Number((await sql`select sum(n) from balances`)[0].sum),
    calls: {
      async get() {
        const [{ doc }] = await sql`select doc from users where id = ${customers.anyId()}`
        assert.ok(revived(doc).joined instanceof Date)
      },
      'look-up': async () =>
        assert.ok(revived((await sql`select id, doc from users where email = ${customers.anyEmail()}`)[0].doc)),
      async page() {
        const rows = await sql`select id, doc from users where city = ${customers.anyCity()} order by id limit 20`
        assert.equal(rows.map(({ doc }) => revived(doc)).length, pageEntries)
      },
      count: async () =>
        assert.equal(Number((await sql`select count(*) from users where city >= 'city'`)[0].count), count),
      overwrite: () =>
        sql`insert into users ${sql(rowOf(...customers.movedUser()))}
            on conflict (id) do update set email = excluded.email, city = excluded.city, doc = excluded.doc`,
      insert: () => sql`insert into users ${sql(rowOf(...customers.newUser()))}`,
      merge: () =>
        sql.begin(async (tx) => {
          const id = customers.anyId()
          const [{ doc }] = await tx`select doc from users where id = ${id} for update`
          await tx`update users set doc = ${json({ ...doc, visits: doc.visits + 1 })} where id = ${id}`
        }),
      increment: () => increment(customers.anyId()),
      'hot increment': () => increment(customers.idOf(0)),
      transfer: () =>
        sql.begin(async (tx) => {
          const [payer, payee] = customers.anyPair()
          const [paying] = await tx`select n from balances where id = ${payer} for update`
          const [paid] = await tx`select n from balances where id = ${payee} for update`
          await Promise.all([
            tx`update balances set n = ${Number(paying.n) - 1} where id = ${payer}`,
            tx`update balances set n = ${Number(paid.n) + 1} where id = ${payee}`,
          ])
        }),
      batch: () =>
        sql`insert into events ${sql(customers.newEvents().map(([id, event]) => ({ id, doc: json(event) })))}`,
    },
  }
}

/** Takes PostgreSQL from Debian 12, and elsewhere from the PATH. It refuses to run as root, whose cache no other user can read. */
/** Installs PostgreSQL if it is missing. */
export function postgresqlVersion(): string {
  unpackPrograms(unpacked)
  return execFileSync('postgres', ['--version'], {
    env: environmentOf(join(unpacked.folder, 'root')),
    encoding: 'utf8',
  })
}

function environmentOf(root: string): NodeJS.ProcessEnv {
  return {
    PATH: `${join(root, 'usr/lib/postgresql/15/bin')}:${process.env.PATH}`,
    LD_LIBRARY_PATH: join(root, `usr/lib/${machine()}-linux-gnu`),
  }
}

async function startServer(after: After): Promise<{ port: number; pid: number }> {
  unpackPrograms(unpacked)
  const folder = temporaryFolder('orbit-postgresql-')
  after(folder.remove)
  const isRoot = process.getuid?.() === 0
  if (isRoot) chownSync(folder.path, nobody, nobody)
  const root = join(folder.path, 'root')
  if (existsSync(unpacked.folder))
    cpSync(join(unpacked.folder, 'root'), root, { recursive: true, verbatimSymlinks: true })
  const env = environmentOf(root)
  const options = { cwd: folder.path, env, stdio: 'ignore', ...(isRoot && { uid: nobody, gid: nobody }) } as const
  execFileSync('initdb', ['-D', 'data', '-U', 'shop', '-A', 'trust', '--locale', 'C'], options)
  const port = await freePort()
  const flags = ['-D', 'data', '-h', '127.0.0.1', '-p', String(port), '-k', '', '-c', 'shared_buffers=512MB']
  const child = spawn('postgres', flags, options)
  const exited = once(child, 'exit')
  process.prependOnceListener('exit', () => child.kill('SIGQUIT'))
  after(() => child.kill('SIGQUIT') && exited)
  return { port, pid: child.pid! }
}

function childrenOf(pid: number): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean).map(Number)
}

/** A worker may have exited since it was listed. Its time then counts as its parent's. */
function secondsOf(pid: number): number {
  return existsSync(`/proc/${pid}/stat`) ? cpuSeconds(pid) : 0
}
