/** A run gets a warning and fails if a replay would use a lost variable, and otherwise does what plain JavaScript does. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from './api/index.ts'
import { findLostVariables } from './runner/lost-variables.ts'
import { World } from './world-suite.ts'

/** What each method does before and after a sleep. */
const lossy = [
  ['let x = 0, sum = 0; for (const n of [1, 2]) { sum += x; await ctx.step("a", () => { x = n }) }', 'return sum'],
  ['let x; await ctx.step("a", () => { x = 1 })', 'return x'],
  ['let x = 0; for (const n of [1, 2]) await ctx.step("a", async () => { x += n })', 'ctx.state.total = x'],
  ['let x = 0; await ctx.step("a", function () { x++ })', 'return ctx.step("b", () => ({ x }))'],
  ['const x = []; await Promise.all([1, 2].map((n) => ctx.step("a", () => x.push(n))))', 'return x'],
  ['const x = new Set(); await ctx.step("a", () => void x.add(1))', 'return x.size'],
  ['const x = { n: 0 }; await ctx.step("a", () => { x.n = 1 })', 'return x.n'],
  ['const x = { n: 0 }; await ctx.step("a", () => ctx.state.list.push(x))', 'x.n = 1'],
  ['const x = { n: 0 }; await ctx.step("a", () => { ctx.state.order = x })', 'await ctx.step("b", () => x.n++)'],
]
const sound = [
  ['const x = { set: 1 }; await ctx.step("a", () => String(x.set))', 'return x'],
  ['let x = { n: 0 }; x = await ctx.step("a", () => (ctx.state.order = x))', 'x.n = 1'],
  ['let x = 0; x = await ctx.step("a", () => ++x)', 'return x'],
  ['let x = []; x = await ctx.step("a", () => x.push(1) && x)', 'return x'],
  ['const x = { n: 0 }; ctx.state.list.push(x); await ctx.step("a", () => x.n++)', 'return x.n++'],
  ['const x = { n: 0 }; await ctx.step("a", () => ctx.state.list.push(x))', 'return x.n'],
  ['const x = ctx.state.list; await ctx.step("a", () => x.push(1))', 'return x'],
  ['let x = 0; await ctx.step("a", () => x++)', 'return { x: ctx.state.x }'],
  ['let x = 0; await ctx.step("a", () => x++)', 'x = 5; return x'],
  ['let x = 0; await ctx.step("a", () => { let x = 1; x++ })', 'return x'],
  ['let x = 0; await ctx.step("a", () => x++)', 'return [{ x: 1 }].map(({ x }) => x)'],
]
const state = () => ({ list: [] })

for (const [index, [before, after]] of [...lossy, ...sound].entries()) {
  const isLossy = index < lossy.length
  test(`${isLossy ? 'a warning' : 'no warning'} for ${before}; ${after}`, async (t) => {
    const body = `{ ${before}; await ctx.sleep(5); ${after} }`
    const run = new Function(`return ${index % 2 ? `async (ctx) => ${body}` : `({ async run(ctx) ${body} }).run`}`)()
    const plain = { state: state(), sleep() {}, step: (_name: string, work: () => unknown) => work() }
    const expected = JSON.stringify([await run(plain), plain.state])

    const warnings = t.mock.method(process, 'emitWarning', () => {})
    const type = defineActor({ name: `type${index}`, state, methods: { run } })
    const world = new World(t)
    await world.open([type])
    const result = world.actors.get(type, 'a').run().catch(String)
    await world.pass(500)
    const found = JSON.stringify([await result, (await world.actors.inspect(type, 'a')).state])

    if (isLossy) assert.match(found, /a replay skips step a, which changes the variable x/)
    else assert.equal(found, expected)
    await new Promise(setImmediate)
    assert.deepEqual(
      warnings.mock.calls.map((call) => /in (.*) changes the variable x/.exec(String(call.arguments[0]))?.[1]),
      isLossy ? [`run of type${index}`] : [],
    )
  })
}

test('a source that cannot be parsed gives no warning', () => {
  assert.deepEqual(findLostVariables('function let() { [native code] }'), [])
})
