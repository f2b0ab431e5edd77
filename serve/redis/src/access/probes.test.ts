/** Permissions over the whole command table: each category alone, and random commands from a user restricted to one key. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { contentsOf } from '../collections/contents-suite.ts'
import { allCommands } from '../commands/index.ts'
import { RandomCommands } from '../server/random-commands-suite.ts'
import { encode, startTestServer } from '../server/server-suite.ts'

const fresh = Number(process.env.ORBIT_FUZZ_SEEDS ?? 1)
const rounds = 150
const commandsPerRound = 20

/** The strings in a reply, in order. */
function stringsOf(reply: string): string[] {
  return [...reply.matchAll(/\$\d+\r\n([^\r]*)\r\n/g)].map(([, text = '']) => text)
}

test('granting a category allows exactly its commands, and revoking it leaves all others', async () => {
  const setup = await startTestServer()
  const admin = await setup.connect()
  const classes = stringsOf(await admin.call('ACL', 'CAT'))
  // Skip container commands, whose categories are those of their subcommands, and the commands that need no
  // authentication.
  const commands = [...allCommands().values()].filter(
    ({ flags, subcommands }) => subcommands === undefined && !flags.includes('no_auth'),
  )
  assert.ok(classes.length > 15 && commands.length > 200, `${classes.length} classes, ${commands.length} commands`)
  for (const name of classes) {
    const members = new Set(stringsOf(await admin.call('ACL', 'CAT', name)))
    await admin.call('ACL', 'SETUSER', 'has', 'reset', 'allkeys', 'allchannels', `+@${name}`)
    await admin.call('ACL', 'SETUSER', 'lacks', 'reset', 'allkeys', 'allchannels', '+@all', `-@${name}`)
    for (const user of ['has', 'lacks']) {
      const tries = commands.map(({ arity, name: command }) => ['ACL', 'DRYRUN', user, command, ...filler(arity)])
      const answers = (await admin.say(tries.map(encode).join(''))).match(/\+OK|-ERR[^\r]*|\$\d+\r\n[^\r]*/g) ?? []
      assert.equal(answers.length, commands.length)
      for (const [index, { name: command }] of commands.entries()) {
        const isAllowed = !answers[index]?.includes('no permissions to run')
        assert.equal(
          isAllowed,
          members.has(command) === (user === 'has'),
          `${user} @${name}: ${command}: ${answers[index]}`,
        )
      }
    }
  }
  await setup.close()
})

function filler(arity: number): string[] {
  return Array<string>(Math.abs(arity) - 1).fill('1')
}

const secrets = [
  ['SET', 'b', 'secret'],
  ['HSET', 'c', 'x', 'secret', 'secret', 'y'],
  ['RPUSH', 'd', 'secret', 'x'],
  ['XADD', '{a}e', '1-1', 'x', 'secret'],
  ['SADD', 'x', 'secret'],
  ['ZADD', 'y', 1, 'secret'],
]

for (const seed of seedsFor('redis privileges', { kept: [], fresh })) {
  test(`a user restricted to one key cannot read or change any other, ORBIT_SEED=${seed}`, async () => {
    const setup = await startTestServer({ seed, durability: 'none' })
    const admin = await setup.connect()
    for (const command of secrets) await admin.call(...command)
    await admin.call('ACL', 'SETUSER', 'eve', 'on', '>pw', '~a', '+@all', '-@admin', '-@dangerous', '+sort', '+restore')
    // Give the default user a password, so that a client that logs out of the user `eve` is left unauthenticated.
    await admin.call('CONFIG', 'SET', 'requirepass', 'other')
    const before = othersIn(setup.store.owner)
    const random = new Random(seed)
    const commands = new RandomCommands(random, ({ name }) => name !== 'auth' && name !== 'hello')
    for (let round = 0; round < rounds; round++) {
      const eve = await setup.connect()
      await eve.call('AUTH', 'eve', 'pw')
      const sent = Array.from({ length: commandsPerRound }, () => commands.next())
      const received = await eve.say(sent.map(encode).join(''), 50)
      const told = `seed ${seed}, round ${round}: ${JSON.stringify(sent)}`
      assert.doesNotMatch(received, /secret/, told)
      assert.deepEqual(othersIn(setup.store.owner), before, told)
      eve.connection.destroy()
    }
    await setup.close()
  })
}

/** All keys except the allowed one. */
function othersIn(owner: Parameters<typeof contentsOf>[0]): [string, string][] {
  return [...contentsOf(owner).keys].filter(([name]) => !/^\d+ a$/.test(name))
}
