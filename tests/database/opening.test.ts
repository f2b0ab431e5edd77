/** What `openDatabase` opens, what it refuses, and how other products share its store. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { openShards, serve } from '@orbitkv/http/suite'
import { Packr } from 'msgpackr'
import { msgpack, open, openDatabase, restore, structured, utf8 } from 'orbitkv'
import { defineActor, openActors } from 'orbitkv/actors'
import { connect } from 'orbitkv/client'
import { openOrders } from 'orbitkv/orders'
import { root, temporaryFolder } from '../support/files.ts'
import { quick } from './places.ts'

const small = { durability: 'none', reserveBytes: 0 } as const

test('an embedded program loads no client', async (t) => {
  const program = `import { registerHooks } from 'node:module'
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) })
    const db = await (await import('orbitkv')).openDatabase(process.argv[1], { reserveBytes: 0 })
    await db.keyspace('users').put('ada', {})
    await db.close()`
  const args = ['--conditions=orbit-source', '--input-type=module', '-e', program, temporaryFolder(t).path]
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root })
  assert.match(stdout, /open-database\.ts/)
  assert.doesNotMatch(stdout, /\/serve\/|node:http/)
})

test('of several programs that start together with share, one owns the directory and the others connect', async (t) => {
  const { path } = temporaryFolder(t)
  const options = { ...quick, share: true, reconnect: 'always' } as const
  const programs = await Promise.all([1, 2, 3].map(() => openDatabase(path, options)))
  const sums = await Promise.all(programs.map((db) => db.keyspace<number>('visits').increment('home')))
  assert.deepEqual(sums.sort(), [1, 2, 3])
  const [owner, ...others] = programs.sort((a, b) => Number(b.isEmbedded) - Number(a.isEmbedded))
  assert.throws(() => owner.client, { code: 'open.other_handle' })
  for (const db of others) {
    assert.throws(() => db.store, { code: 'open.other_handle' })
    await db.client.close()
  }
  await owner.close()
})

test('every program that shares a directory ignores the login for a server', async (t) => {
  const { path } = temporaryFolder(t)
  const logins = [
    { username: 'app', password: 'secret' },
    { password: 'secret', tls: { ca: 'an authority' } },
    { token: () => assert.fail('a directory needs no token') },
  ]
  const owner = await openDatabase(path, { ...quick, share: true, ...logins[0] })
  try {
    for (const login of logins) {
      const db = await openDatabase(path, { ...quick, share: true, ...login })
      await db.keyspace<number>('visits').increment('home')
      await db.close()
    }
    assert.equal(await owner.keyspace('visits').get('home'), logins.length)
  } finally {
    await owner.close()
  }
})

test('a directory whose owner does not share it is locked', async (t) => {
  const { path } = temporaryFolder(t)
  const owner = await openDatabase(path, quick)
  await assert.rejects(openDatabase(path, { ...quick, reconnect: 'always' }), { code: 'disk.locked' })
  await owner.close()
})

test('a mistake is refused in every place, and creates no directory', async (t) => {
  const path = join(temporaryFolder(t).path, 'shop')
  const { url } = await serve(t, await openShards(t))
  for (const where of [path, url]) {
    await assert.rejects(openDatabase(where, { pasword: 'x' } as object), { code: 'store.unknown_option' })
    await assert.rejects(openDatabase(where, { strict: false } as object), { code: /bad_argument$/ })
    await assert.rejects(openDatabase(where, null as never), { code: 'store.bad_argument' })
  }
  await assert.rejects(openDatabase(url, { readOnly: true }), { code: 'store.bad_argument' })
  for (const where of ['127.0.0.1:8080', '', undefined])
    await assert.rejects(openDatabase(where as string), { code: 'store.bad_argument' })
  await assert.rejects(openDatabase(new URL(url) as never), { message: /a string, not a URL object/ })
  assert.deepEqual([path, '127.0.0.1:8080'].filter(existsSync), [])
})

test('an embedded database refuses the options of a store and of a client, and a served one those of a store', async (t) => {
  for (const where of [temporaryFolder(t).path, (await serve(t, await openShards(t))).url]) {
    const db = await openDatabase(where, quick)
    const users = db.keyspace('users')
    for (const options of [{ durability: 'none' }, ...(db.isEmbedded ? [{ timeout: 1000 }] : [])] as object[]) {
      const calls = [
        users.put('ada', 1, options),
        Reflect.apply(users.get, users, ['ada', options]),
        Reflect.apply(users.batch().commit, users.batch(), [options]),
        db.transact(() => {}, options),
      ]
      await Promise.all(calls.map((call) => assert.rejects(call, { code: 'store.unknown_option' })))
    }
    await db.close()
  }
})

test('actors, orders and backups use the same store, and open reads its keyspaces', async (t) => {
  const [path, backups, copy] = ['data', 'backups', 'copy'].map((name) => join(temporaryFolder(t).path, name))
  const Counter = defineActor({ name: 'counter', state: () => ({ n: 0 }), methods: { add: (ctx) => ++ctx.state.n } })
  const actors = await openActors(path, { actors: [Counter], store: small })
  t.after(() => actors.close())
  const db = await openDatabase(actors.store)
  const orders = await openOrders(db.store, { instruments: { TEA: { tick: '1', lot: '1' } } })
  await db.keyspace('users').put('ada', new Date(await actors.get(Counter, 'a').add()))
  await db.store.backup(backups)
  await orders.close()
  await db.close()
  assert.equal(await actors.get(Counter, 'a').add(), 2)
  await actors.close()

  await restore(backups, copy)
  const store = await open(copy, small)
  assert.deepEqual(store.keyspace('users', { key: utf8, value: structured() }).get('ada'), new Date(1))
  await store.close()
})

test('structured keeps a Buffer, and a codec that would change one refuses it', async (t) => {
  const store = await open(temporaryFolder(t).path, { ...small, share: true })
  const client = await connect(store.path)
  const salt = Buffer.of(1)
  const packed = store.keyspace('packed', { key: utf8, value: msgpack(new Packr()) })
  await assert.rejects(packed.put('a', { salt }), { code: 'store.invalid_value' })
  const definition = { key: utf8, value: structured() }
  for (const salts of [store.keyspace('salts', definition), client.keyspace('salts', definition)]) {
    await salts.put('a', { salt })
    assert.deepEqual(await salts.get('a'), { salt })
  }
  await client.close()
  await store.close()
})
