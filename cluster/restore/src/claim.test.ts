/** Generated lives of a server and of clones of its disk. A clone that starts beside the running server never gets its target. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertOwnerStopped, SignOfLife } from '@orbitkv/backup'
import { minute, Random, second, seedsFor } from '@orbitkv/base'
import { FolderObjects, objectsErrors } from '@orbitkv/objects'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { BackupTarget, TargetClaim } from './index.ts'

const owner = 'a'.repeat(32)
const intervalMs = minute
const lifetimeMs = 2 * intervalMs + 5 * second

/** Like a bucket with a retention policy, it replaces no object. */
class WriteOnceObjects extends FolderObjects {
  override async put(...[key, body, options]: Parameters<FolderObjects['put']>) {
    if (!options?.ifAbsent && (await this.head(key)))
      throw objectsErrors.retained({ operation: 'put', key, where: this.where, reason: 'policy' })
    return super.put(key, body, options)
  }
}

function world(random: Random, Objects = FolderObjects) {
  const clock = new SimulatedClock()
  const parts = { disk: new SimulatedDisk(), clock, randomUint32: () => random.uint32() }
  const target = () => new BackupTarget('/target', new Objects('/target', parts), parts)
  function machine(name: string) {
    const disk = new SimulatedDisk()
    disk.makeDirectory('/data')
    // The clocks of two machines need not agree.
    const offsetMs = random.pick([0, 0, -60 * minute, 60 * minute])
    const own = Object.assign(Object.create(clock), {
      now: () => clock.now() + offsetMs,
      monotonic: () => clock.monotonic(),
    })
    let boots = 0
    let running: TargetClaim | undefined
    return {
      /** The outcome of its next backup, for which it is started if need be. */
      backUp(): Promise<string> {
        const writer = { disk, directory: '/data', place: `${name} ${boots}`, intervalMs }
        running ??= new TargetClaim({ target: target(), clock: own, writer, owner: async () => owner, policy: {} })
        return running.claim().then(
          () => 'ok',
          (error) => error.code,
        )
      },
      async end(how: 'stop' | 'crash' | 'power cut'): Promise<void> {
        if (how === 'stop') await running?.end()
        if (how === 'power cut') boots++
        running = undefined
      },
    }
  }
  return { clock, target, machine }
}

for (const seed of seedsFor('clones of a server', { kept: [1, 2], fresh: 4 })) {
  test(`a server keeps its target from its clones, seed ${seed}`, async () => {
    const random = new Random(seed)
    const { clock, machine } = world(random)
    const server = machine('server')
    const clones: ReturnType<typeof machine>[] = []
    assert.equal(await server.backUp(), 'ok')
    for (let step = 0; step < 30; step++) {
      if (random.chance(4)) clones.push(machine(`clone ${step}`))
      const tryClones = async (some: typeof clones): Promise<void> => {
        for (const clone of some) {
          assert.match(await clone.backUp(), /^backup\.(in_use|copy)$/)
          if (random.chance(2)) await clone.end(random.pick(['stop', 'crash', 'power cut']))
        }
      }
      await tryClones(clones)
      clock.advance(intervalMs)
      assert.equal(await server.backUp(), 'ok')
      const how = random.pick([undefined, 'stop', 'crash', 'power cut'] as const)
      if (how === undefined) continue
      await server.end(how)
      clock.advance(random.pick([second, 600 * minute]))
      await tryClones(clones)
      if (how === 'power cut') {
        assert.equal(await server.backUp(), 'backup.in_use')
        clock.advance(lifetimeMs)
      }
      assert.equal(await server.backUp(), 'ok')
    }
  })
}

test('a copy takes the target once the owner has stopped and an operator has adopted it', async () => {
  const { clock, target, machine } = world(Object.assign(new Random(1), { pick: () => 0 }))
  const [server, copy] = [machine('server'), machine('copy')]
  const writer = { disk: new SimulatedDisk(), directory: '/data', place: 'command' }
  writer.disk.makeDirectory('/data')
  await server.backUp()
  assert.equal(await copy.backUp(), 'backup.in_use')
  await assert.rejects(new SignOfLife(target().top, clock, writer).check(owner), { code: 'backup.in_use' })
  await assert.rejects(assertOwnerStopped(target().top, clock), { code: 'backup.owner_alive' })
  await assertOwnerStopped(target().top, clock, 'server 0')
  clock.advance(second)
  await server.end('stop')
  await assertOwnerStopped(target().top, clock)
  assert.equal(await copy.backUp(), 'backup.copy')
  await target().ownership.transfer(owner)
  assert.equal(await copy.backUp(), 'ok')
  clock.advance(lifetimeMs)
  await assertOwnerStopped(target().top, clock)
})

test('a sign that the bucket never lets go delays the backups only once', async () => {
  const { clock, machine } = world(new Random(1), WriteOnceObjects)
  const server = machine('server')
  assert.equal(await server.backUp(), 'ok')
  await server.end('power cut')
  assert.equal(await server.backUp(), 'backup.in_use')
  clock.advance(lifetimeMs)
  for (const how of [undefined, undefined, 'stop', 'crash', 'power cut', undefined] as const) {
    assert.equal(await server.backUp(), 'ok')
    if (how !== undefined) await server.end(how)
    clock.advance(intervalMs)
  }
})
