/**
 * Runs the files of ../scenarios. `define` adds members to the definition, and an indented block is the body of a method. Beside `ctx`
 * it has `step(name, ms, options)`, `child(id)` whose step takes 100 ms, `slowCall(ms)`, and `again()`, which starts the run anew. A
 * step whose name begins with `bad` fails until the run is retried. Each other line is a command, and what follows `=` is the phase
 * of the run afterwards, with the status of each of its entries.
 */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { raceAbort } from '@orbitkv/base'
import { TerminalError } from './api/index.ts'
import { job, runWorld } from './run-suite.ts'
import { phaseOf } from './runtime/run-states.ts'
import { ActorAddress } from './storage/keys.ts'
import { Records } from './storage/records.ts'
import type { Script } from './world-suite.ts'

const folder = join(import.meta.dirname, '../scenarios')
const AsyncFunction = Object(async () => {}).constructor

async function play(t: TestContext, text: string): Promise<void> {
  const [, settings = '{}'] = /^define (.*)/m.exec(text) ?? []
  const { world, type, script, start, call, runs, restart } = await runWorld(t, JSON.parse(settings))
  const body = new AsyncFunction('ctx', 'step', 'child', 'slowCall', 'again', text.match(/^ {2}.*/gm)?.join('\n'))
  let isRepaired = false
  const stepOf =
    (ctx: Parameters<Script>[0]) =>
    (name: string, ms = 0, options = {}) => {
      const work = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
        if (ms > 0) await raceAbort(world.clock.sleep(ms), signal, () => assert.fail('aborted'))
        if (name.startsWith('bad') && !isRepaired) throw new TerminalError('no')
      }
      return ctx.step(name, work, options)
    }
  const childScript = script((ctx) => stepOf(ctx)('work', 100))
  const method: Script = (ctx) =>
    body(
      ctx,
      stepOf(ctx),
      (id: string) => ctx.call(type, id).run(childScript),
      (ms: number) => ctx.call(type, 'slow').run(script(() => world.clock.sleep(ms))),
      () => ctx.start('job', { method: 'run', args: [script(method)] }),
    )
  const commands: Record<string, (argument: string) => unknown> = {
    start: () => start(method),
    pass: (ms) => world.pass(Number(ms)),
    signal: (name) => runs().signal(job, name),
    cancel: () => runs().cancel(job),
    button: () => void call((ctx) => ctx.cancelRun('job')),
    call: () => void call((ctx) => ctx.state.n++).catch(String),
    restart: () => restart(),
    retry() {
      isRepaired = true
      return runs().retry(job)
    },
    child: () => {},
  }
  async function describe(actor: string): Promise<string> {
    const name = actor === 'a' ? job : (await runs().list()).runs.find((run) => run.actor === actor)
    const run = name && (await runs().find(name))
    if (run === undefined) return 'none'
    const stored = new Records(world.actors.store.owner).get(
      'runs',
      new ActorAddress({ type: 's', id: actor }).key(run.id),
    )
    const phase =
      stored === undefined ? run.status : (run.status === 'failed' ? 'failed ' : '') + phaseOf(stored.header)
    const entries = run.steps.map(
      ({ kind, name, status }) => `${name.replace(/^end of .*/, 'child') || kind} ${status}`,
    )
    return `${phase}: ${entries.join(', ')}`.replace(/: $/, '')
  }
  const lines = [...text.matchAll(/^(\w+) *(\w*) *= (.*)/gm)]
  const played: string[] = []
  for (const [line, command, argument, expected] of lines) {
    await commands[command](argument)
    await world.pass(0)
    played.push(line.slice(0, -expected.length) + (await describe(command === 'child' ? argument : 'a')))
  }
  // A stop would wait for the step of a child.
  await world.pass(100)
  assert.deepEqual(
    played,
    Array.from(lines, ([line]) => line),
  )
}

for (const file of readdirSync(folder)) {
  for (const text of readFileSync(join(folder, file), 'utf8').split(/^(?=# )/m)) {
    test(`${file}: ${text.slice(2, text.indexOf('\n'))}`, (t) => play(t, text))
  }
}
