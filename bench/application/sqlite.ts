/** The shop on `node:sqlite`. Its calls run one after another, so its writes cannot share a sync. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { StatementSync } from 'node:sqlite'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type After, Customers, openingBalance, pageEntries, revived, type Shop, tablesOf, type User } from './shop.ts'

export async function sqliteShop(count: number, after: After): Promise<Shop> {
  // Some versions of Node print a warning when it is imported.
  const { DatabaseSync } = await import('node:sqlite')
  const folder = temporaryFolder('orbit-sqlite-')
  after(folder.remove)
  const db = new DatabaseSync(join(folder.path, 'shop.db'))
  after(() => db.close())
  const settings = ['journal_mode = wal', 'synchronous = full', 'cache_size = -262144', 'mmap_size = 1073741824']
  db.exec([...settings.map((setting) => `pragma ${setting}`), ...tablesOf('text')].join(';'))
  const statements = new Map<string, StatementSync>()
  const sql = (text: string): StatementSync => statements.get(text) ?? statements.set(text, db.prepare(text)).get(text)!
  function atomically(work: () => void): void {
    sql('begin').run()
    work()
    sql('commit').run()
  }
  const insert = (id: string, user: User) =>
    sql('insert into users values (?, ?, ?, ?)').run(id, user.email, user.city, JSON.stringify(user))
  const userIn = (row: Record<string, unknown> | undefined): User => revived(JSON.parse(row!.doc as string))
  const userOf = (id: string): User => userIn(sql('select doc from users where id = ?').get(id))
  const balanceOf = (id: string): number => Number(sql('select n from balances where id = ?').get(id)!.n)
  const increment = (id: string) =>
    sql('insert into counters values (?, 1) on conflict do update set n = n + 1 returning n').all(id)
  const customers = new Customers(count)
  atomically(() => {
    for (let number = 0; number < count; number++) {
      insert(customers.idOf(number), customers.userOf(number))
      sql('insert into balances values (?, ?)').run(customers.idOf(number), openingBalance)
    }
  })
  return {
    serverSeconds: () => 0,
    total: async () => Number(sql('select sum(n) total from balances').get()!.total),
    calls: {
      get: () => assert.ok(userOf(customers.anyId()).joined instanceof Date),
      'look-up': () => assert.ok(userIn(sql('select id, doc from users where email = ?').get(customers.anyEmail()))),
      page() {
        const rows = sql('select id, doc from users where city = ? order by id limit ?').all(
          customers.anyCity(),
          pageEntries,
        )
        assert.equal(rows.map(userIn).length, pageEntries)
      },
      count: () => assert.equal(sql("select count(*) n from users where city >= 'city'").get()!.n, count),
      overwrite() {
        const [id, user] = customers.movedUser()
        const update = 'email = excluded.email, city = excluded.city, doc = excluded.doc'
        sql(`insert into users values (?, ?, ?, ?) on conflict (id) do update set ${update}`).run(
          id,
          user.email,
          user.city,
          JSON.stringify(user),
        )
      },
      insert: () => insert(...customers.newUser()),
      merge: () =>
        atomically(() => {
          const id = customers.anyId()
          const user = userOf(id)
          sql('update users set doc = ? where id = ?').run(JSON.stringify({ ...user, visits: user.visits + 1 }), id)
        }),
      increment: () => increment(customers.anyId()),
      'hot increment': () => increment(customers.idOf(0)),
      transfer: () =>
        atomically(() => {
          const [payer, payee] = customers.anyPair()
          const [paying, paid] = [balanceOf(payer), balanceOf(payee)]
          sql('update balances set n = ? where id = ?').run(paying - 1, payer)
          sql('update balances set n = ? where id = ?').run(paid + 1, payee)
        }),
      batch: () =>
        atomically(() => {
          for (const [id, event] of customers.newEvents())
            sql('insert into events values (?, ?)').run(id, JSON.stringify(event))
        }),
    },
  }
}
