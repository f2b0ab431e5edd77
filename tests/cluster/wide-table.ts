/**
 * Prints what calls across shards cost in the simulator, and the rates of conflicting ones.
 *
 *   node tools/run.mjs tests/cluster/wide-table.ts [--compatible] [SHARDS...]
 */

import { parseArgs } from 'node:util'
import { keysOf, put, WideCalls } from './wide-calls.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { compatible: { type: 'boolean', default: false } },
})

for (const shards of positionals.length > 0 ? positionals.map(Number) : [3, 30, 300]) {
  const wide = new WideCalls(shards, values)
  await wide.run(async () => {
    console.log(`\n| ${shards} shards | ms | syncs | logged | messages | sockets |\n|---|--:|--:|--:|--:|--:|`)
    for (const name of Object.keys(wide.calls))
      console.log(`| ${[name, ...Object.values(await wide.costOf(name))].join(' | ')} |`)
    await wide.declareApplication()
    for (const isPartitioned of [false, true]) {
      for (const [name, call] of Object.entries(wide.applicationCalls(isPartitioned))) {
        const cost = Object.values(await wide.costOf(name, call))
        console.log(`| ${[isPartitioned ? `${name} in a partition` : name, ...cost].join(' | ')} |`)
      }
    }
    const conflicts: Record<string, (caller: number) => string[]> = {
      'one hot key, first': (caller) => ['hot', ...keysOf(`own${caller}`, 2)],
      'one hot key, last': (caller) => [...keysOf(`own${caller}`, 2), 'hot'],
      'the same 2 keys': (caller) => (caller % 2 === 0 ? ['a', 'b'] : ['b', 'a']),
      'the same 20 keys': (caller) => [`own${caller}`, ...keysOf('hot', 20)],
    }
    for (const [name, keys] of Object.entries(conflicts))
      console.log(`${name}: ${await wide.rateOf(8, (caller) => wide.write(keys(caller).map(put)))} a second`)
  })
}
