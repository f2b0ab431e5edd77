/**
 * A backup target that is written as text. Its backups hold no data, so it serves only for planning.
 *
 *   SHARD STORE full|incremental OLDEST..END   a backup with these revisions; STORE is a few hexadecimal digits
 *   SHARD STORE archive END                    a log archive
 *   SHARD STORE log|branch AFTER..END          a log part
 *   SHARD STORE fork REVISION                  the shard is split off the one before it
 *   history START keeps REVISION at TIME       a recovery
 *   ? SHARD newest|revision N|time N = PATH    a question and its answer
 *
 * Each batch takes one revision and one millisecond, so revision 50 of the first history is written at time 50.
 */

import assert from 'node:assert/strict'
import type { Manifest, Moment } from '@orbitkv/backup'
import { OrbitError } from '@orbitkv/base'
import type { LogBase } from '@orbitkv/log'
import { FolderObjects, type ObjectStore } from '@orbitkv/objects'
import { SlotMap, shardName } from '@orbitkv/routing'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { BackupTarget, pickSet, planStore } from './index.ts'

export class Scenario {
  readonly clock: SimulatedClock = new SimulatedClock()
  readonly target: BackupTarget
  /** The operation and key of each request so far. */
  readonly requests: string[] = []
  readonly #starts: { revision: number; time: number; parent: LogBase }[] = []
  /** The revision at which a shard gave slots to the next. */
  readonly #splits = new Map<number, number>()
  readonly #newest = new Map<string, Manifest>()

  constructor() {
    const options = { disk: new SimulatedDisk(), clock: this.clock, randomUint32: () => this.requests.length }
    const folder = new FolderObjects('/target', options)
    const counted = (['put', 'get', 'list', 'delete', 'sweep'] as const).map((name) => [
      name,
      (key: string, ...rest: unknown[]): unknown => {
        this.requests.push(`${name} ${key}`)
        return Reflect.apply(folder[name], folder, [key, ...rest])
      },
    ])
    this.target = new BackupTarget(
      '/target',
      { where: 'the target', close: () => {}, ...Object.fromEntries(counted) } as ObjectStore,
      options,
    )
  }

  async run(line: string): Promise<void> {
    const words = line.split(/ +/)
    if (words[0] === 'history') {
      this.#starts.push({ revision: Number(words[1]), time: Number(words[5]), parent: this.#batch(Number(words[3])) })
    } else if (words[0] === '?') {
      const moment = words[2] === 'newest' ? undefined : ({ [words[2]]: Number(words[3]) } as Moment)
      const [question] = line.split('= ')
      assert.equal(`${question}= ${await this.describePath(Number(words[1]), moment)}`, line)
    } else if (line !== '' && words[0] !== '#') {
      const [first, last = first] = words[3].split('..').map((revision) => this.#batch(Number(revision)))
      await this.#add(Number(words[0]), ''.padEnd(32, words[1]), words[2], first, last)
    }
  }

  async describePath(shard: number, moment: Moment): Promise<string> {
    try {
      const source = { repository: this.target, set: await pickSet(this.target, 'set'), moment }
      const { plan, fork } = (await planStore(source, shard, [shard]))!
      const parts = (plan.parts ?? []).map(({ part: { isFork, branch, end }, last }) => {
        const kind = (isFork && 'fork') || (branch && 'branch') || 'log'
        return `${kind} ${end.revision - (end.position - last)}`
      })
      const base = `backup ${plan.storeId[0]}${plan.base.sequence} to ${plan.last.end.revision}`
      return [base, ...parts, ...(fork ? [`cut at ${fork.revision}`] : [])].join(', ')
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      return error.code
    }
  }

  /** The names of the parts are spelled out, so that the scenarios also hold their format. */
  async #add(shard: number, storeId: string, kind: string, first: LogBase, end: LogBase): Promise<void> {
    const directory = shardName(shard)
    const repository = this.target.at(directory)
    const before = this.#newest.get(storeId)
    const slots = { ...SlotMap.even(shard + 1).toJSON(), version: shard + 1 }
    if (before === undefined) await this.target.top.writeMember({ set: 'set', shard, directory, storeId, slots })
    const start = this.#starts.findLast(({ revision }) => kind === 'branch' || revision <= end.revision)
    const suffix = {
      log: '',
      fork: '-fork',
      branch: `-branch-${first.revision}-${start?.parent.revision}-${start?.time}`,
    }[kind]
    if (kind === 'fork') this.#splits.set(shard - 1, first.revision)
    if (suffix !== undefined) {
      const name = [
        start?.revision ?? 0,
        first.position - Number(kind === 'fork'),
        end.position,
        end.revision,
        end.time,
        1,
      ]
      await repository.objects.put(`${storeId}/log-1/${name.join('-')}${suffix}`, new Uint8Array(1))
      return
    }
    const sequence = (before?.sequence ?? 0) + 1
    const log = { kind: 'log', number: sequence, seed: 0 }
    const splitAt = this.#splits.get(shard) ?? Number.POSITIVE_INFINITY
    const kept = { first: 0, last: SlotMap.even(shard + 2).lastSlotOf(shard) }
    const manifest = {
      format: 1,
      storeId,
      sequence,
      kind,
      chain: kind === 'full' ? sequence : before?.chain,
      follows: before !== undefined,
      startedAt: end.time,
      finishedAt: end.time,
      end,
      oldest: kind === 'archive' ? before?.oldest : first,
      shardState: splitAt <= first.revision ? { revision: splitAt, needs: [], slots: kept } : undefined,
      histories: start ? [start] : [],
      contents: kind === 'archive' ? undefined : { base: first, logStart: sequence, sorted: [] },
      files: [{ ...log, bytes: 1 }],
      pieces: [{ ...log, from: 0, to: 1, crc32c: 0, sequence }],
    } as unknown as Manifest
    await repository.writePiece(storeId, manifest.pieces[0], new Uint8Array(1))
    await repository.writeManifest(manifest)
    this.#newest.set(storeId, manifest)
  }

  #batch(revision: number): LogBase {
    const start = this.#starts.findLast((one) => one.revision <= revision)
    if (start === undefined) return { revision, position: revision, time: revision }
    const count = revision - start.revision
    return { revision, position: start.parent.position + 1 + count, time: start.time + count }
  }
}
