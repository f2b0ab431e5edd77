/** Traces a real server with strace: no reply leaves before the kernel has reported its write durable. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { RawClient } from '../redis/resp.ts'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

const skip = spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed'
const clients = 4
const writesPerClient = 40
const tracedCalls = 'openat,pwrite64,fsync,fdatasync,io_submit,io_getevents,write,writev,sendto,sendmsg'

/** `began` and `ended` are line numbers of the trace. */
interface Call {
  readonly name: string
  readonly began: number
  ended: number
  text: string
}

function parse(trace: string): Call[] {
  const calls: Call[] = []
  const lastOfThread = new Map<string, Call>()
  for (const [line, entry] of trace.split('\n').entries()) {
    const [, thread, resumes, name, text] = /^(\d+) +(<\.\.\. )?(\w+)(.*)/.exec(entry) ?? []
    if (name === undefined) continue
    const call = resumes ? lastOfThread.get(thread)! : { name, began: line, ended: line, text: '' }
    if (!resumes) calls.push(call)
    lastOfThread.set(thread, Object.assign(call, { ended: line, text: call.text + text }))
  }
  return calls
}

const segmentOf = ({ text }: Call) => /(\d+)<(\/[^>]*\.log)>/.exec(text) ?? undefined

/** How the calls that ended before a reply have made its value durable. */
function commitOf(calls: readonly Call[], value: string): 'direct' | 'synced' | 'unsynced' {
  const reply = calls.find(({ text }) => /^\(\d+<socket:/.test(text) && text.includes(value))
  assert.ok(reply, `the trace has the reply with ${value}`)
  const begun = calls.filter(({ began }) => began < reply.began)
  const ended = begun.filter((call) => call.ended < reply.began)
  const isSynced = (path: string, change: Call) =>
    ended.some(
      ({ name, began, text }) =>
        name.endsWith('sync') && began > change.ended && text.includes(`<${path}>`) && text.endsWith('= 0'),
    )

  const write = begun.find((call) => call.text.includes(value) && segmentOf(call))
  if (write === undefined) return 'unsynced'
  const [descriptor, , path] = segmentOf(write)!
  const openings = ended.filter(({ name, text }) => name === 'openat' && text.endsWith(`<${path}>`))
  if (!isSynced(dirname(path), openings[0])) return 'unsynced'
  if (write.name !== 'io_submit') return isSynced(path, write) ? 'synced' : 'unsynced'
  const isSynchronous = openings.findLast(({ text }) => text.endsWith(` ${descriptor}`))?.text.includes('O_DSYNC')
  // The server has one log, which has one direct write at a time.
  const isComplete = ended.some(
    (call) => call.name === 'io_getevents' && call.ended > write.began && /res=[1-9]/.test(call.text),
  )
  return isSynchronous && isComplete ? 'direct' : 'unsynced'
}

async function traceCommits(context: TestContext, settings: Record<string, string>): Promise<string[]> {
  const { path } = temporaryFolder(context)
  const trace = join(path, 'trace')
  const server = await startServer(['--data', join(path, 'data'), '--workers=1'], {
    wrapper: ['strace', '-f', '-y', '--seccomp-bpf', '-s', '16384', '-e', `trace=${tracedCalls}`, '-o', trace],
    env: { ORBIT_STORE_SEGMENT_BYTES: '65536', ORBIT_STORE_ZERO_AHEAD_BYTES: '32768', ...settings },
  })
  const values: string[] = []
  async function write(): Promise<void> {
    const client = await RawClient.connect(server.port)
    for (let count = 0; count < writesPerClient; count++) {
      const value = `value-${values.length}-`
      values.push(value)
      // The reply to a script can say which write it acknowledges.
      await client.call('EVAL', "redis.call('SET', KEYS[1], ARGV[1]) return KEYS[1]", 1, value, '.'.repeat(1000))
    }
    client.close()
  }
  try {
    await Promise.all(Array.from({ length: clients }, write))
  } finally {
    process.kill(server.pid, 'SIGKILL')
    await server.run.finished
  }
  const calls = parse(readFileSync(trace, 'latin1'))
  assert.ok(new Set(calls.flatMap((call) => segmentOf(call)?.[2] ?? [])).size > 2, 'the log has started new segments')
  return [...new Set(values.map((value) => commitOf(calls, value)))].sort()
}

test('without direct commits, every reply follows a sync that began after its write', { skip }, async (context) => {
  assert.deepEqual(await traceCommits(context, { ORBIT_STORE_DIRECT_COMMITS: 'off' }), ['synced'])
})

test('with direct commits, every reply follows the completion of its write, or a sync', { skip }, async (context) => {
  const commits = await traceCommits(context, { ORBIT_STORE_DIRECT_COMMITS: 'on' })
  if (commits.join() === 'synced') return context.skip('this file system has no direct commits')
  assert.deepEqual(commits, ['direct', 'synced'])
})

test('canary: a server that does not wait for syncs is found out', { skip }, async (context) => {
  assert.ok((await traceCommits(context, { ORBIT_PERSISTENCE_MMAP_SYNC_MODE: 'none' })).includes('unsynced'))
})
