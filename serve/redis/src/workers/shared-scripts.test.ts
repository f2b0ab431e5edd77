/** As on Redis, a connection sends a script's source once, and then only its digest. Node a leads the key `s`, and b leads `t`. */

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { test } from 'node:test'
import { LuaMachine } from '../scripts/lua-machine.ts'
import { TestCluster } from './cluster-suite.ts'

test('a digest works on every shard, in every kind of transaction, and after a change of leader', async (t) => {
  const cluster = await TestCluster.start(t)
  const forms = ['RUN 1 s', 'RUN 1 t', 'RUN 0', 'MULTI; RUN 1 t; EXEC', 'MULTI; RUN 1 s; RUN 1 t; RUN 0; RUN 1 t; EXEC']
  let result = 1000
  for (const node of ['a', 'c']) {
    const client = await cluster.connect(node)
    for (const [first, second] of forms.flatMap((one) => forms.map((other) => [one, other]))) {
      const source = `return ${++result}`
      const run = async (form: string): Promise<void> => {
        const commands = form.replaceAll('RUN', `EVALSHA ${hash('sha1', source)}`)
        const replies = await client.say(`${commands.replaceAll('; ', '\r\n')}\r\n`, 200)
        assert.equal(replies.split(`:${result}`).length, commands.split('EVAL').length, `${form}: ${replies}`)
      }
      await run(`${first}; ${second}`.replace('RUN', `EVAL "${source}"`))
      await cluster.handOver(result % 2)
      await run(second)
    }
  }
})

test('a script that was flushed or does not compile stays unknown', async (t) => {
  const client = await (await TestCluster.start(t)).connect('c')
  await client.call('EVAL', 'return 1', 1, 's')
  await client.call('SCRIPT', 'FLUSH')
  for (const source of ['return (', '#!other\nreturn 1'])
    assert.match(await client.call('EVAL', source, 1, 's'), /^-ERR/)
  for (const source of ['return 1', 'return (', '#!other\nreturn 1']) {
    for (const keys of [[0], [1, 's'], [1, 't']])
      assert.match(await client.call('EVALSHA', hash('sha1', source), ...keys), /^-NOSCRIPT/)
  }
})

test('a script that runs once is compiled once', async (t) => {
  const client = await (await TestCluster.start(t)).connect('c')
  const runs = t.mock.method(LuaMachine.prototype, 'run')
  for (let i = 0; i < 10; i++) assert.equal(await client.call('EVAL', `return ${i}`, 1, 's'), `:${i}\r\n`)
  assert.equal(runs.mock.callCount(), 20)
})
