/** The rate limit keeps no write out of the target for longer than one and a half intervals, even if timers run late. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { minute, Random, second } from '@orbitkv/base'
import { backupConfig } from './config.ts'
import { Fixture } from './fixture-suite.ts'
import { BackupSchedule } from './schedule.ts'

for (const slowness of [1, 1.1, 1.25]) {
  test(`a rate-limited archive is on time if timers take ${slowness} times as long`, async () => {
    const fixture = new Fixture({ random: new Random(9) })
    await fixture.open()
    await fixture.backUp('full')
    const { vault, disk, clock, store: source } = fixture
    const after = clock.after.bind(clock)
    clock.after = (delayMs, ...rest) => after(delayMs * slowness, ...rest)
    const archives: { startedAt: number; endedAt: number }[] = []
    const schedule = new BackupSchedule({
      source,
      vault,
      disk,
      clock,
      config: backupConfig.parse({ archiveEvery: minute, bytesPerSecond: 1 }),
      tell: () => {},
      onArchived: (_, startedAt) => void archives.push({ startedAt, endedAt: clock.now() }),
    })
    const passUntil = async (count: number): Promise<void> => {
      while (archives.length < count) {
        await clock.advanceAwaiting(second / 4)
        await new Promise(setImmediate)
      }
    }
    schedule.start()
    await passUntil(1)
    await fixture.writes(300)
    await passUntil(2)
    const [first, next] = archives
    assert.ok(next.endedAt - next.startedAt > 10 * second, 'the rate limit still applies')
    const ageMs = next.endedAt - first.startedAt
    assert.ok(ageMs <= 1.5 * minute + 3 * second, `the target was ${ageMs} ms behind`)
    await schedule.stop()
    await source.close()
  })
}
