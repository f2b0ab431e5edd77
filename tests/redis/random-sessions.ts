/** Seeded sessions of several plain clients, drawn from the command table. Their results depend on neither time nor chance. */

import { createHash } from 'node:crypto'
import { Random } from '@orbitkv/base'
import { RandomCommands } from '@orbitkv/redis/simulation-suite'
import type { Command } from '../cluster/simulated-redis.ts'

export const clientCount = 4

export interface Turn {
  readonly client: number
  readonly pipeline: readonly Command[]
  /** What the next client blocks in beforehand. The pipeline ends its wait. */
  readonly blocked?: Command
}

const keys = ['a', 'b', 'c', 'd', '{a}e']
const members = ['x', 'y', 'z', '1', '2']

/** How to give a key the type that a group of commands works on. */
const fillers: Readonly<Record<string, (key: string, member: string, number: number) => Command[]>> = {
  string: (key, member) => [['APPEND', key, member]],
  bitmap: (key, member) => [['APPEND', key, member]],
  hyperloglog: (key, member) => [['PFADD', key, member]],
  list: (key, member) => [['RPUSH', key, member]],
  set: (key, member) => [['SADD', key, member]],
  hash: (key, member, number) => [['HSET', key, member, number]],
  'sorted-set': (key, member, number) => [['ZADD', key, number, member]],
  geo: (key, member, number) => [['GEOADD', key, number, 1, member]],
  stream: (key, member, number) => [
    ['XADD', key, `${number}-1`, member, 1],
    ['XGROUP', 'CREATE', key, 'g', 0],
  ],
}

/** These show the time, chance or an unspecified order, or are refused with several shards. */
const incomparable = /^(xinfo|object|keys|p?expiretime|wait|swapdb|pfdebug|pfselftest)/

/** Runs each argument as a command in JSON, and returns their replies. */
export const callAll =
  'local r = {} for i, c in ipairs(ARGV) do r[i] = redis.pcall(unpack(cjson.decode(c))) end return r'

const scripts = [
  `local n = math.random(1e6) for _, key in ipairs({'r:a', 'r:b', 'r:c'}) do redis.call('SET', key, n .. redis.call('TIME')[2]) end`,
  `local id = redis.call('INCR', 'id') redis.call('HSET', 'job:' .. id, 'from', KEYS[1])
   redis.call('PUBLISH', 'news', id) return {id, redis.call('RPUSH', 'jobs', id)}`,
  `local count = 0
   while true do
     local id = redis.call('LPOP', 'jobs')
     if not id then return count end
     count = count + redis.call('DEL', 'job:' .. id)
   end`,
  `redis.call('INCR', 'before') redis.call('INCR', KEYS[2]) return redis.call('INCR', 'after')`,
  `redis.call('SELECT', 1) return {redis.call('EXISTS', unpack(KEYS)), redis.call('INCR', 'id'), redis.call('DBSIZE')}`,
  `redis.setresp(3) return {redis.pcall('ZSCORE', KEYS[1], 'x'), redis.pcall('SCARD', KEYS[2]), #redis.call('KEYS', '*')}`,
]

const waits: readonly (readonly [blocked: Command, ending: Command])[] = [
  [
    ['BLPOP', 'q:a', 0],
    ['RPUSH', 'q:a', 'x'],
  ],
  [
    ['BRPOP', 'q:a', 'q:b', 'q:c', 'q:d', 100],
    ['RPUSH', 'q:c', 'x'],
  ],
  [
    ['BLMOVE', 'q:b', 'taken', 'LEFT', 'RIGHT', 0],
    ['RPUSH', 'q:b', 'x'],
  ],
  [
    ['BRPOPLPUSH', 'q:d', '{q:d}taken', 100],
    ['RPUSH', 'q:d', 'x'],
  ],
  [
    ['BZMPOP', 100, 3, 'q:a', 'q:b', 'q:c', 'MIN'],
    ['ZADD', 'q:b', 1, 'x'],
  ],
  [
    ['XREAD', 'BLOCK', 0, 'STREAMS', 's:a', '$'],
    ['XADD', 's:a', '1-*', 'x', 1],
  ],
  [
    ['XREAD', 'BLOCK', 100_000, 'STREAMS', 's:a', 's:b', 's:c', '$', '$', '$'],
    ['XADD', 's:b', '1-*', 'x', 1],
  ],
]

/** No command of the session matches `leftOut`. */
export function randomSession(seed: number, leftOut?: RegExp): Turn[] {
  const random = new Random(seed)
  const turns: Turn[] = []
  const add = (...pipeline: Command[]): void => void turns.push({ client: random.below(clientCount), pipeline })
  for (const [group, fill] of Object.entries(fillers)) {
    const next = commandsOf(random, group, leftOut)
    const some = (): Command[] => Array.from({ length: random.between(2, 5) }, next)
    const filling = Array.from({ length: 10 }, (_, i) => fill(random.pick(keys), random.pick(members), i + 1))
    add(['DEL', ...keys], ['MULTI'], ...filling.flat(), ['EXEC'])
    add(...some(), ['PUBLISH', 'news', group], ...some())
    add(['WATCH', random.pick(keys)], next(), ['MULTI'], ...some(), ['DBSIZE'], ['EXEC'])
    add(['EVAL', callAll, 1, random.pick(keys), ...some().map((command) => JSON.stringify(command.map(String)))])
    const script = random.pick(scripts)
    const digest = createHash('sha1').update(script).digest('hex')
    add(['EVAL', script, 2, random.pick(keys), random.pick(keys)], ['EVALSHA', digest, 2, 'a', '{a}e'])
    add(...keys.map((key) => (group === 'stream' ? ['XRANGE', key, '-', '+'] : ['DUMP', key])))
    const [blocked, ending] = random.pick(waits)
    turns.push({ client: random.below(clientCount), pipeline: [ending], blocked })
  }
  add(['PUBSUB', 'NUMSUB', 'quiet'], ['PUBSUB', 'NUMPAT'], ['PUBSUB', 'CHANNELS'], ['DBSIZE'])
  return turns
}

/** Draws from a group and the generic commands. Most draws name several keys, since those are what shards divide. */
function commandsOf(random: Random, group: string, leftOut?: RegExp): () => Command {
  const tables = [group, group, 'generic'].map(
    (wanted) =>
      new RandomCommands(random, ({ group: its, fullName, tips }) => {
        return its === wanted && !incomparable.test(fullName) && !tips?.includes('nondeterministic_output')
      }),
  )
  return () => {
    for (;;) {
      const command = random.pick(tables).next()
      if (leftOut?.test(command.join(' '))) continue
      const keyCount = keys.filter((key) => command.includes(key)).length
      if (isComparable(command.join(' ')) && (keyCount > 1 || random.chance(8))) return command
    }
  }
}

function isComparable(text: string): boolean {
  if (/^b[lrz]/.test(text)) return / (0\.0?1|-1)( |$)/.test(text) && !/ -?0( |$)|\d{4}/.test(text)
  if (/^p?(expire|setex)| [EP]X/.test(text)) return !/ (\d{1,2}|GT|LT)( |$)/.test(text)
  return !/ BLOCK |^sort.* (BY|GET) /s.test(text) && text.length < 1000
}
