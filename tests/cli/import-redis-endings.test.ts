/**
 * The table of states and endings in docs/operating/moving.md, against a real Redis. Each ending meets each phase. Then the
 * source changes, in half of the rounds the target too, and the same command runs again.
 */

import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { runInProcess, startInProcess } from '@orbitkv/node/in-process'
import { parseSourceAddress } from '@orbitkv/transfer'
import type { RawClient } from '../redis/resp.ts'
import { temporaryFolder } from '../support/files.ts'
import { Run, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { assertEqual, type Command, textOf, textsOf } from './redis-contents.ts'
import { skip, startProxy, startSource, startTarget, withFolder } from './redis-servers.ts'

const phases = ['copies', 'follows', 'compares'] as const
const signals = ['SIGINT', 'SIGTERM', 'SIGKILL'] as const
const endings = [...signals, 'a lost source', 'a lost target'] as const
type Phase = (typeof phases)[number]
type Ending = (typeof endings)[number]

/** One write for each type, which also creates its key. */
const writes = (side: string, round: number): Command[] => [
  ['SET', `${side}:string`, round],
  ['RPUSH', `${side}:list`, round],
  ['SADD', `${side}:set`, round],
  ['HSET', `${side}:hash`, round, round],
  ['ZADD', `${side}:zset`, round, round],
  ['XADD', `${side}:stream`, `${round}-0`, 'n', round],
]

/** Writes that change no value: deletions of keys that would expire much later, and the end of a job. */
const quietWrites: Command[] = [
  ['DEL', 'target:session', 'target:cart'],
  ['XACK', 'target:jobs', 'workers', '1-0'],
]

const contents: Command[] = [
  ...writes('source', 1),
  ...writes('target', 1),
  ['SET', 'target:session', 'x', 'EX', 3600],
  ['HSET', 'target:cart', 'a', 1],
  ['EXPIRE', 'target:cart', 3600],
  ['XADD', 'target:jobs', '1-0', 'pay', 100],
  ['XGROUP', 'CREATE', 'target:jobs', 'workers', 0],
  ['XREADGROUP', 'GROUP', 'workers', 'one', 'STREAMS', 'target:jobs', '>'],
]

const ownKeys = async (client: RawClient): Promise<string[]> => textsOf(await client.call('KEYS', '\0orbit\0*'))

async function prepare(t: TestContext) {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  const target = await startTarget(t)
  const from = await startProxy(t, source.port)
  const to = await startProxy(t, Number(new URL(target.url).port))
  await source.client.pipeline(contents)
  const args = ['import', from.url, '--url', to.url, '--follow']
  /** Runs the command up to its cut-over. */
  const migrate = async (meanwhile: () => Promise<unknown> = async () => {}) => {
    const run = startInProcess(args, { folder })
    await run.says(/following/)
    await meanwhile()
    run.interrupt()
    return run.finished
  }
  return { folder, source, target, from, to, args, migrate }
}

/** Runs the import into an ending, and resolves to whether it reported success. */
async function end({ folder, from, to, args }: Awaited<ReturnType<typeof prepare>>, phase: Phase, ending: Ending) {
  const signal = signals.find((one) => one === ending)
  const child = signal === undefined || signal === 'SIGINT' ? undefined : new Run(args, { folder })
  const inProcess = child === undefined ? startInProcess(args, { folder }) : undefined
  const { finished } = child ?? inProcess ?? assert.fail()
  const interrupt = (): unknown => (child === undefined ? inProcess?.interrupt() : child.child.kill('SIGINT'))
  const strike = async (): Promise<void> => {
    if (ending === 'a lost source') from.cut()
    else if (ending === 'a lost target') to.cut()
    else if (child === undefined) interrupt()
    else {
      child.child.kill(signal)
      // The signal is now pending, so the import handles it before the round trips that follow the source's reply.
      // A signal that ends the import at once needs no reply.
      if (signal === 'SIGKILL' || (signal === 'SIGTERM' && phase === 'compares')) await finished
    }
  }
  const strikeAtScan = (): void => {
    from.before = async (commands) => {
      if (!commands.includes('\r\nSCAN\r\n')) return
      from.before = async () => {}
      await strike()
    }
  }
  if (phase === 'copies') strikeAtScan()
  const following = child?.says(/following/, 'stderr') ?? inProcess?.says(/following/)
  if (await following?.then(Boolean, () => false)) {
    if (phase === 'follows') await strike()
    if (phase === 'compares') strikeAtScan()
    if (phase === 'compares' || signal === undefined) interrupt()
  }
  const { code, stdout } = await finished
  from.before = async () => {}
  assert.equal(/^verified/m.test(stdout), code === 0, stdout)
  return code === 0
}

function isCutOver(phase: Phase, ending: Ending): boolean {
  if (ending === 'a lost source') return true
  // A second interrupt does not end a command that runs in the test's process.
  if (ending === 'SIGINT') return phase !== 'copies'
  return ending === 'SIGTERM' && phase === 'follows'
}

for (const [row, ending] of endings.entries()) {
  for (const [column, phase] of phases.entries()) {
    const isTargetWritten = phase !== 'copies' && (row + column) % 2 === 0
    test(`${ending} while it ${phase}, then writes to ${isTargetWritten ? 'both sides' : 'the source'}`, {
      skip,
    }, async (t) => {
      const scene = await prepare(t)
      const { folder, source, target, args, migrate } = scene
      assert.equal(await end(scene, phase, ending), isCutOver(phase, ending))
      if (isCutOver(phase, ending)) {
        assert.match((await runInProcess(args, { folder })).stderr, /cli\.target_not_empty/)
      } else {
        await source.client.pipeline(writes('source', 2))
        if (isTargetWritten) await target.client.pipeline([...writes('target', 3), ...quietWrites])
        const { code, stderr } = await migrate()
        assert.equal(code, isTargetWritten ? 7 : 0, stderr)
        if (isTargetWritten) {
          assert.match(stderr, /left 9 keys .*cli\.target_written/)
          // With the same writes, the source equals the target only if the import has undone none of them.
          await source.client.pipeline([...writes('target', 3), ...quietWrites])
          await assertEqual(target.client, source.client)
          assert.equal((await migrate()).code, 0)
        }
      }
      await assertEqual(target.client, source.client)
      assert.deepEqual(await ownKeys(target.client), [])
      assert.equal(textsOf(await source.client.call('CONFIG', 'GET', 'notify-keyspace-events'))[1], '')
    })
  }
}

test('writes to the target while it follows stay, and so does a job that is read and finished there', {
  skip,
}, async (t) => {
  const { source, target, migrate } = await prepare(t)
  await source.client.call('XGROUP', 'CREATE', 'source:stream', 'workers', 0)
  const written: Command[] = [
    ...writes('target', 3),
    ...quietWrites,
    ['XREADGROUP', 'GROUP', 'workers', 'one', 'STREAMS', 'source:stream', '>'],
    ['XACK', 'source:stream', 'workers', '1-0'],
  ]
  assert.match((await migrate(() => target.client.pipeline(written))).stderr, /left 10 keys .*cli\.target_written/)
  await source.client.pipeline(written)
  await assertEqual(target.client, source.client)
})

test('the cut-over reopens a connection that the source has closed as idle', { skip }, async (t) => {
  const { source, target, migrate } = await prepare(t)
  const { code, stderr } = await migrate(() => source.client.call('CLIENT', 'KILL', 'TYPE', 'normal'))
  assert.equal(code, 0, stderr)
  await assertEqual(target.client, source.client)
})

test('a wrong address leaves nothing, and a finished import removes what an earlier try has left', {
  skip,
}, async (t) => {
  const { folder, source, target, to, migrate } = await prepare(t)
  const wrong = `redis://127.0.0.1:${await freePort()}`
  assert.equal((await runInProcess(['import', wrong, '--url', to.url], { folder })).code, 6)
  assert.deepEqual(await ownKeys(target.client), [])
  await runInProcess(['import', `${source.url}/5`, '--url', to.url], { folder, isInterrupted: true })
  assert.notDeepEqual(await ownKeys(target.client), [])
  assert.equal((await migrate()).code, 0)
  assert.deepEqual(await ownKeys(target.client), [])
})

for (const flags of [[], ['--replace']]) {
  test(`a second pass copies what a busy source has changed, after ${flags[0] ?? 'no flag'}`, { skip }, async (t) => {
    const { folder, source, from } = await prepare(t)
    const args = ['import', from.url, '--data', 'data', ...flags]
    let round = 1
    from.before = async (commands) => {
      if (commands.includes('\r\nSCAN\r\n')) await source.client.pipeline(writes('source', ++round))
    }
    assert.match((await runInProcess(args, { folder })).stderr, /cli\.source_still_written/)
    from.before = async () => {}
    await source.client.pipeline([...writes('source', ++round), ['DEL', 'target:list']])
    assert.match((await runInProcess(args, { folder })).stdout, /verified: 14 keys/)
    await withFolder(`${folder}/data`, async (client) => {
      await assertEqual(client, source.client)
      assert.deepEqual(await ownKeys(client), [])
    })
  })
}

test('the finished copy of a source that has only strings can be divided into shards', { skip }, async (t) => {
  const { folder, source, from } = await prepare(t)
  await source.client.pipeline([['FLUSHALL'], ['INCR', 'visits']])
  from.before = async (commands) => {
    if (commands.includes('\r\nSCAN\r\n')) await source.client.call('INCR', 'visits')
  }
  assert.match((await runInProcess(['import', from.url, '--data', 'data'], { folder })).stderr, /still_written/)
  from.before = async () => {}
  await runInProcess(['import', from.url, '--data', 'data'], { folder })
  const divided = await runInProcess(['convert', '--data', 'data', '--shards', '2', '--into', `${folder}/two`], {
    folder,
  })
  assert.equal(divided.code, 0, divided.stderr)
})

test("a cache's evictions are counted, and are nobody's writes", { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const source = await startSource(t)
  await source.client.pipeline(
    Array.from({ length: 250 }, (_, i) => ['SET', `page:${i}`, 'x'.repeat(10_000), ...(i % 2 ? ['EX', 3600] : [])]),
  )
  const server = await startServer(['--data', 'data'], { folder, env: { ORBIT_STORE_CACHE_BYTES_MAX: '2MiB' } })
  t.after(() => server.stop())
  for (const flags of [[], ['--replace']]) {
    const args = ['import', source.url, '--url', server.url, ...flags]
    assert.match((await runInProcess(args, { folder })).stderr, /may have evicted.*--on-error skip.*cli\.left_out/)
    const { code, stdout, stderr } = await runInProcess([...args, '--on-error', 'skip'], { folder })
    assert.equal(code, 0, stderr)
    assert.match(stdout, /not imported: \d+ keys.*evicted\n.*has all but what/)
  }
})

test('what is left out is counted, ?db= is not ignored silently, and --on-error skip continues as advised', {
  skip,
}, async (t) => {
  const { folder, source, target } = await prepare(t)
  await source.client.pipeline([
    ['SELECT', 3],
    ...contents.slice(-3),
    ['XTRIM', 'target:jobs', 'MAXLEN', 0],
    ['SET', 'k'.repeat(9000), 1],
  ])
  const args = ['import', `${source.url}/3?db=3`, '--url', target.url]
  assert.match((await runInProcess(args, { folder })).stderr, /--on-error skip/)
  const { stdout, stderr } = await runInProcess([...args, '--on-error', 'skip'], { folder })
  assert.match(stdout, /1 rejected.*pending state of 1 deleted.*1 key compared; .* has all but/s, stderr)
  assert.equal(textOf(await target.client.call('DBSIZE')), '1')
  for (const [url, to, message] of [
    [`${source.url}?db=3`, target.url, /ignores \?db=3, and copies database 0; .* with \/3/],
    [`${source.url}/2?db=3`, target.url, /ignores \?db=3, and copies database 2/],
  ] as const)
    assert.match((await runInProcess(['import', url, '--url', to, '--replace'], { folder })).stderr, message)
})

test('--replace ignores ?db= in --url, unless database 0 has keys that may belong to others', { skip }, async (t) => {
  const { folder, source, target } = await prepare(t)
  const args = ['import', source.url, '--url', `${target.url}?db=3`, '--replace']
  await target.client.call('SET', 'other', 'kept')
  assert.match((await runInProcess(args, { folder })).stderr, /database 0.*cli\.bad_url/)
  assert.equal(textOf(await target.client.call('GETDEL', 'other')), 'kept')
  assert.match((await runInProcess(args, { folder, isInterrupted: true })).stderr, /ignores \?db=3.*cli\.interrupted/s)
  await target.client.call('SET', 'source:string', 'outdated')
  const { code, stderr } = await runInProcess(args, { folder })
  assert.equal(code, 0, stderr)
  await assertEqual(target.client, source.client)
})

test('a command that uses keys says that it ignores ?db=', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const server = await startServer(['--data', 'data'], { folder })
  t.after(() => server.stop())
  const run = (query: string, ...args: string[]) => runInProcess([...args, '--url', server.url + query], { folder })
  for (const query of ['?db=0', '?db=00', '?db=', '?db=undefined', '?family=4']) {
    assert.equal((await run(query, 'put', 'a', '1')).code, 0, query)
    assert.equal(parseSourceAddress(`${server.url}/2${query}`, undefined).database, 2)
  }
  for (const command of ['stats', 'verify']) assert.equal((await run('?db=3', command)).code, 0, command)
  for (const args of [['get', 'a'], ['put', 'a', '2'], ['scan'], ['export', 'all.csv'], ['del', 'a']]) {
    const { code, stderr } = await run('?db=3', ...args)
    assert.equal(code, 0, stderr)
    assert.match(stderr, /ignores \?db=3, and uses database 0/)
  }
})

/** A source that changes during every pass, and the import of it. */
async function prepareBusy(t: TestContext) {
  const scene = await prepare(t)
  const { folder, source, from } = scene
  from.before = async (commands) => {
    if (commands.includes('\r\nSCAN\r\n')) await source.client.call('INCR', 'visits')
  }
  return { ...scene, run: (...args: string[]) => runInProcess(args, { folder }) }
}

test('a busy source fails the import, which writes no file, and the same command finishes it', { skip }, async (t) => {
  const { folder, target, from, run } = await prepareBusy(t)
  const args = ['import', from.url, '--url', target.url]
  for (const flags of [[], ['--on-error', 'skip']]) assert.equal((await run(...args, ...flags)).code, 7)
  from.before = async () => {}
  assert.match((await run(...args, '--on-error', 'skip')).stdout, /verified: 16 keys/)
  assert.deepEqual([readdirSync(folder), await ownKeys(target.client)], [[], []])
})

test('--replace reads no key for a ledger', { skip }, async (t) => {
  const { from, to, run } = await prepareBusy(t)
  let sent = ''
  to.before = async (commands) => {
    sent += commands
  }
  assert.match((await run('import', from.url, '--url', to.url, '--replace')).stderr, /cli\.source_still_written/)
  assert.doesNotMatch(sent, /ORBIT\.GETREV|STRLEN/)
})

test('after a busy source, a flushed source deletes nothing', { skip }, async (t) => {
  const { source, target, from, run } = await prepareBusy(t)
  const args = ['import', from.url, '--url', target.url]
  await run(...args)
  from.before = async () => {}
  await source.client.call('FLUSHALL')
  for (let tries = 0; tries < 2; tries++) assert.match((await run(...args)).stderr, /--restart \(cli\.source_emptied/)
  assert.equal(textOf(await target.client.call('GET', 'source:string')), '1')
  assert.equal((await run(...args, '--restart')).code, 0)
  assert.equal(textOf(await target.client.call('DBSIZE')), '0')
})
