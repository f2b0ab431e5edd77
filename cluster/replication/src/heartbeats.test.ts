/** Merged heartbeats, with each delivery chosen by the test. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type HeartbeatRequest, Heartbeats } from './heartbeats.ts'

function pair() {
  let ids = 0
  /** The election that the follower is in, by shard. */
  const elections = new Map<number, string>([1, 2].map((shard) => [shard, 'a']))
  const calls: { request: HeartbeatRequest; deliver(): Promise<void> }[] = []
  const start = (): Heartbeats =>
    new Heartbeats({
      workerOf: () => 0,
      newId: () => `roster ${++ids}`,
      call: (_node, _shard, request) =>
        new Promise((resolve) => calls.push({ request, deliver: () => follower.receive(request).then(resolve) })),
      replica: (shard) => ({
        append: async (election) => (elections.get(shard) === election ? 0 : assert.fail('another election')),
      }),
    })
  const leader = start()
  let follower = start()
  /** Sends a heartbeat for these elections of shards 1, 2 and so on. The result fills as they are answered. */
  const send = (...led: string[]): boolean[] => {
    const answers: boolean[] = []
    for (const [index, election] of led.entries()) {
      const onAnswer = (isConfirmed: boolean): void => void answers.push(isConfirmed)
      leader.add('follower', { shard: index + 1, election, isWanted: () => true, onAnswer, onError: assert.ifError })
    }
    leader.tick()
    return answers
  }
  const exchange = async (...led: string[]): Promise<{ answers: boolean[]; hadRoster: boolean }> => {
    const answers = send(...led)
    const { request, deliver } = calls.pop()!
    await deliver()
    return { answers, hadRoster: request.length > 1 }
  }
  const restartFollower = (): void => {
    follower = start()
  }
  return { elections, calls, send, exchange, restartFollower }
}

test('a roster is sent once, and again when an election changes', async () => {
  const { elections, exchange } = pair()
  assert.deepEqual(await exchange('a', 'a'), { answers: [true, true], hadRoster: true })
  assert.deepEqual(await exchange('a', 'a'), { answers: [true, true], hadRoster: false })
  assert.deepEqual(await exchange('a', 'b'), { answers: [true, false], hadRoster: true })
  elections.set(1, 'b').set(2, 'b')
  assert.deepEqual(await exchange('a', 'b'), { answers: [false, true], hadRoster: false })
})

test('a follower that has lost the roster confirms nothing until it gets it again', async () => {
  const { exchange, restartFollower } = pair()
  await exchange('a', 'a')
  restartFollower()
  assert.deepEqual(await exchange('a', 'a'), { answers: [false, false], hadRoster: false })
  assert.deepEqual(await exchange('a', 'a'), { answers: [true, true], hadRoster: true })
})

test('a late answer confirms only the heartbeat that it belongs to', async () => {
  const { calls, send } = pair()
  const [early, late] = [send('a'), send('a')]
  await calls[0].deliver()
  assert.deepEqual([early, late], [[true], []])
})
