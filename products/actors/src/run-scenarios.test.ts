/**
 * Runs the files of ../scenarios. An indented block is the body of a method, which has `ctx`, and `step(name, ms, options)` for a
 * step that takes this long. A step whose name begins with `bad` fails until the run is retried. Each other line is a command, and
 * what follows `=` is the phase of the run afterwards, with the status of each of its entries.
 */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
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
  const body = new AsyncFunction('ctx', 'step', 'child', 'again', text.match(/^ {2}.*/gm)?.join('\n'))
  let isRepaired = false
  const stepOf =
    (ctx: Parameters<Script>[0]) =>
    (name: string, ms = 0, options = {}) => {
      const work = async (): Promise<void> => {
        if (ms > 0) await world.clock.sleep(ms)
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
  for (const [line, command, argument, expected] of text.matchAll(/^(\w+) *(\w*) *= (.*)/gm)) {
    await commands[command](argument)
    await world.pass(0)
    assert.equal(line.replace(expected, await describe(command === 'child' ? argument : 'a')), line)
  }
  assert.ok(
    await runs()
      .find(job)
      .then((run) => run?.endedAt),
    'a scenario ends its run',
  )
}

for (const file of readdirSync(folder)) {
  for (const text of readFileSync(join(folder, file), 'utf8').split(/^(?=# )/m)) {
    test(`${file}: ${text.slice(2, text.indexOf('\n'))}`, (t) => play(t, text))
  }
}
