/** What a user does with the installed package. run.ts copies this beside it and runs it on each platform. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { test } from 'node:test'
import { open, tiersOf } from 'orbitkv'

const platform = process.env.TEST_PLATFORM
const backends = ['mmap', 'lsm_tree']
const command = resolve('node_modules/orbitkv/tools/package/orbit.mjs')
const text = (bytes) => Buffer.from(bytes).toString()

function folderFor(name) {
  const path = resolve('work', platform, name)
  mkdirSync(path, { recursive: true })
  return path
}

function start(t, args, cwd) {
  const child = spawn(process.execPath, ['--disable-warning=ExperimentalWarning', ...args], { cwd })
  t.after(() => child.kill('SIGKILL'))
  let errors = ''
  child.stderr.on('data', (bytes) => {
    errors += bytes
  })
  const ended = once(child, 'close').then(([code]) => ({ code, errors }))
  return { child, ended, lines: createInterface(child.stdout) }
}

/** Returns the output of a program that must succeed without a warning about the addon. */
async function run(t, args, cwd) {
  const { lines, ended } = start(t, args, cwd)
  const output = await Array.fromAsync(lines)
  const { code, errors } = await ended
  assert.equal(code, 0, errors)
  assert.doesNotMatch(errors, /plain JavaScript disk/)
  return output.join('\n')
}

async function serve(t, args, cwd) {
  const server = start(
    t,
    [command, 'serve', '--redis-port', '0', '--http-port', '0', '--metrics-port', '0', '--json', ...args],
    cwd,
  )
  const [line] = await Promise.race([
    once(server.lines, 'line'),
    server.ended.then(({ errors }) => assert.fail(errors)),
  ])
  return { ...server, ...JSON.parse(line) }
}

async function redis(port, request) {
  const socket = connect(port, '127.0.0.1').on('error', () => {})
  socket.write(`${request}\r\n`)
  const [reply] = await Promise.race([once(socket, 'data'), once(socket, 'close')]).catch(() => [])
  socket.destroy()
  return String(reply)
}

test("the README's embedded example prints what the README says", async (t) => {
  const readme = readFileSync('node_modules/orbitkv/README.md', 'utf8')
  const cwd = folderFor('embedded')
  writeFileSync(`${cwd}/example.mts`, /^```ts\n([\s\S]*?)^```$/m.exec(readme)[1])
  assert.equal(await run(t, ['example.mts'], cwd), /^It prints:\n\n```\n([\s\S]*?)\n```$/m.exec(readme)[1])
})

test('a server with two workers serves every protocol and an actor, backs up, and stops cleanly', async (t) => {
  const cwd = folderFor('served')
  writeFileSync(
    `${cwd}/counter.ts`,
    `import { defineActor } from 'orbitkv/actors'
    export const Counter = defineActor({ name: 'counter', state: () => ({ n: 0 }), methods: { add: (ctx, by: number) => (ctx.state.n += by) } })`,
  )
  const server = await serve(t, ['--workers', '2', '--etcd-port', '0', '--actors', 'counter.ts'], cwd)
  assert.ok((await fetch(`${server.http.url}/v1/kv/greeting`, { method: 'PUT', body: 'hello' })).ok)
  assert.equal(await redis(server.redis.port, 'GET greeting'), '$5\r\nhello\r\n')
  const body = JSON.stringify({ key: btoa('/config/a'), value: btoa('1') })
  assert.ok((await fetch(`http://127.0.0.1:${server.etcd.port}/v3/kv/put`, { method: 'POST', body })).ok)
  writeFileSync(
    `${cwd}/call.mjs`,
    `import { actorsOf, connect } from 'orbitkv/client'; import { Counter } from './counter.ts'
    const client = await connect('${server.http.url}'), counter = actorsOf(client).get(Counter, 'a')
    console.log(await counter.add(2), await counter.add(3)); await client.close()`,
  )
  assert.equal(await run(t, ['call.mjs'], cwd), '2 5')
  await redis(server.redis.port, 'SHUTDOWN')
  const { code, errors } = await server.ended
  assert.equal(code, 0, errors)
  assert.doesNotMatch(errors, /plain JavaScript disk| error /)

  await run(t, [command, 'backup', '--to', resolve(cwd, 'backups')], cwd)
  await run(t, [command, 'backup', 'verify', '--to', 'backups'], cwd)
  await run(t, [command, 'restore', '--from', 'backups', '--data', 'restored'], cwd)
  assert.equal(await run(t, [command, 'get', 'greeting', '--data', 'restored'], cwd), 'hello')
})

for (const backend of backends) {
  test(`${backend}: acknowledged writes survive kills during compaction, and a second writer is refused`, async (t) => {
    const cwd = folderFor(`kills-${backend}`)
    const options = { backend, segmentBytes: 65_536, zeroAheadBytes: 4096 }
    writeFileSync(
      `${cwd}/writer.mjs`,
      `import { open } from 'orbitkv'
      const store = await open('data', ${JSON.stringify(options)})
      for (let i = Number(process.argv[2]); ; i++) {
        await store.batch().put('a' + (i % 50), String(i).padEnd(2000)).put('last', String(i)).commit()
        console.log(i)
        if (i % 40 === 0) store.compact()
      }`,
    )
    let acknowledged = 0
    for (const writes of [45, 83, 122]) {
      const writer = start(t, ['writer.mjs', `${acknowledged + 1}`], cwd)
      const goal = acknowledged + writes
      for await (const line of writer.lines) {
        acknowledged = Number(line)
        if (acknowledged === goal - 5) await assert.rejects(open(`${cwd}/data`, options), { code: 'disk.locked' })
        if (acknowledged === goal) writer.child.kill('SIGKILL')
      }
      assert.ok(acknowledged >= goal, (await writer.ended).errors)
      const store = await open(`${cwd}/data`, options)
      const last = Number(text(store.get('last')))
      assert.ok(last >= acknowledged)
      for (let i = last; i > Math.max(0, last - 50); i--) assert.equal(Number(text(store.get(`a${i % 50}`))), i)
      assert.deepEqual((await store.verify()).faults, [])
      await store.close()
      acknowledged = last
    }
  })

  test(`${backend}: open files move to the warm tier and back`, async () => {
    const cwd = folderFor(`warm-${backend}`)
    const options = { backend, tiering: { warmDirectory: `${cwd}/warm` } }
    let store = await filled(`${cwd}/data`, options)
    await tiersOf(store).move('warm')
    assert.ok(readdirSync(`${cwd}/warm`, { recursive: true }).length > 1)
    await store.close()
    store = await open(`${cwd}/data`, options)
    assert.equal(text(store.get('key 7')), '7'.repeat(50))
    await tiersOf(store).move('hot')
    assert.equal((await tiersOf(store).status()).warmBytes, 0)
    assert.deepEqual((await store.verify()).faults, [])
    await store.close()
  })

  test(`${backend}: a store is left for the other platforms`, async () => {
    mkdirSync('exchange', { recursive: true })
    const store = await filled(`exchange/${platform}-${backend}`, { backend })
    await store.put('key 0', '0'.repeat(50))
    await store.close()
  })
}

test('a reader follows a writer that compacts the files that the reader has mapped', async () => {
  const path = `${folderFor('reader')}/data`
  const writer = await filled(path, {})
  const reader = await open(path, { readOnly: true })
  assert.equal(text(reader.get('key 7')), '7'.repeat(50))
  for (let i = 0; i < 3000; i++) writer.put(`key ${i}`, 'new')
  await writer.put('done', '')
  await writer.compact()
  await writer.close()
  assert.equal(text(reader.get('key 7')), 'new')
  await reader.close()
})

test('a store converts to another backend', async (t) => {
  const cwd = folderFor('convert')
  await (await filled(`${cwd}/data`, {})).close()
  await run(t, [command, 'convert', '--to', 'lsm_tree'], cwd)
  assert.equal(await run(t, [command, 'get', 'key 7'], cwd), '7'.repeat(50))
})

test('a store of 1 GB opens without being read into memory', async (t) => {
  const cwd = folderFor('large')
  const store = await open(`${cwd}/data`)
  for (let i = 0; i < 1000; i++) await store.put(`key ${i}`, Buffer.alloc(1_000_000, i))
  await store.close()
  const program = `const store = await (await import('orbitkv')).open('data')
    console.log(store.get('key 300')[999_999], process.memoryUsage.rss()); await store.close()`
  const [value, residentBytes] = (await run(t, ['--input-type=module', '-e', program], cwd)).split(' ').map(Number)
  assert.equal(value, 300 % 256)
  if (platform === 'arm64') return t.skip('qemu reports no resident size')
  t.diagnostic(`${residentBytes} bytes resident`)
  assert.ok(residentBytes > 0 && residentBytes < 400_000_000, `${residentBytes} bytes`)
})

async function filled(path, options) {
  const store = await open(path, options)
  await Promise.all(Array.from({ length: 3000 }, (_, i) => store.put(`key ${i}`, `${i}`.repeat(50))))
  await store.compact()
  return store
}
