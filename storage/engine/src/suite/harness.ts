/** Helpers that the engine contract's test suites share. */

import { test } from 'node:test'
import { encodeText } from '@orbitkv/bytes'
import { deleteChange, putChange } from '../change.ts'
import { type At, type Capabilities, type Change, type Engine, published, type Range } from '../contract.ts'
import { copyKey, copyValue, type RecordView } from '../record.ts'

export interface EngineHarness {
  readonly engine: Engine
  /** Closes the engine and reopens it from its files. */
  readonly reopen: (engine: Engine) => Promise<Engine>
  readonly check?: (engine: Engine) => void
}

export const decoder = new TextDecoder()

export function put(key: string, value: string): Change {
  return putChange(0, encodeText(key), encodeText(value))
}

export function remove(key: string): Change {
  return deleteChange(0, encodeText(key))
}

/** Appends one batch at the next revision, and publishes it. */
export function commit(engine: Engine, ...changes: Change[]): number {
  engine.append({ changes, revision: engine.appendedRevision + 1, time: 1000 + engine.appendedRevision })
  engine.write()
  engine.publish(engine.appendedPosition)
  return engine.appendedRevision
}

export function find(engine: Engine, key: string, at: At = published): RecordView | undefined {
  const bytes = encodeText(key)
  return engine.get(0, bytes, 0, bytes.length, at)
}

export function read(engine: Engine, key: string, at: At = published): string | undefined {
  const record = find(engine, key, at)
  return record === undefined ? undefined : decoder.decode(copyValue(record))
}

export function keysOf(engine: Engine, range: Range, keyspace = 0): string[] {
  return Array.from(engine.range(keyspace, range), (record) => decoder.decode(copyKey(record)))
}

/** Declares a test on a new engine. It is skipped if the engine lacks the capability that it `needs`. */
export type EngineTest = (
  title: string,
  body: (engine: Engine, harness: EngineHarness) => Promise<void> | void,
  needs?: keyof Capabilities,
) => void

export function engineTests(open: () => Promise<EngineHarness>): EngineTest {
  return (title, body, needs) => {
    test(title, async (t) => {
      const harness = await open()
      let { engine } = harness
      const reopen = async (old: Engine): Promise<Engine> => {
        harness.check?.(old)
        engine = await harness.reopen(old)
        return engine
      }
      try {
        if (needs !== undefined && !engine.capabilities[needs]) return t.skip(`the engine lacks ${needs}`)
        await body(engine, { ...harness, reopen })
        harness.check?.(engine)
      } finally {
        await engine.close()
      }
    })
  }
}
