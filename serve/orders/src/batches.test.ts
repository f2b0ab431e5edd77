/** How streams of batches share the event loop. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { executeStream } from './batches.ts'

type Parameter<Index extends number> = Parameters<typeof executeStream>[Index]

test('the queued batches of many streams run in order, one long batch to a turn', async () => {
  let nowMs = 0
  let ranInTurn = 0
  let mostInTurn = 0
  const ran: number[][] = Array.from({ length: 10 }, () => [])
  const options = {
    clock: { ...realClock, monotonic: () => nowMs },
    encoded: { pipeline: () => undefined },
  }
  const executeEncoded = (_: unknown, [stream, index]: Uint8Array) => {
    nowMs += 3
    if (ranInTurn === 0) setImmediate(() => (ranInTurn = 0))
    mostInTurn = Math.max(mostInTurn, ++ranInTurn)
    ran[stream].push(index)
    return Promise.resolve(new Uint8Array())
  }
  const ignore = (): void => {}
  const serve = (_: string, run: () => unknown) => run()
  const call = { session: { executeEncoded }, serve, admit: ignore, counted: ignore, endWhenRevoked: ignore }
  const replies = { signal: new AbortController().signal, send: ignore }
  async function* requests(stream: number): AsyncGenerator<Uint8Array> {
    for (let index = 0; index < 4; index++) yield Buffer.concat([Uint8Array.of(stream, index)], 12_000)
  }
  await Promise.all(
    ran.map((_, stream) =>
      executeStream(
        options as unknown as Parameter<0>,
        call as unknown as Parameter<1>,
        requests(stream),
        replies as unknown as Parameter<3>,
      ),
    ),
  )
  assert.deepEqual(new Set(ran.map(String)), new Set(['0,1,2,3']))
  // The counter is reset after the scheduler's next batch, so two turns may count as one.
  assert.ok(mostInTurn <= 2, `${mostInTurn}`)
})
