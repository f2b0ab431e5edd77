/**
 * The client side of protobuf batches: routes an `ExecuteRequest` of orders.proto to the shards of its instruments, and
 * returns the `ExecuteResponse`. No command or result becomes an object.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { type Job, type Router, toPlainError } from '@orbitkv/routing'
import { ordersErrors } from '../errors.ts'
import { slotOfInstrument } from '../format/schema.ts'
import { serviceName } from '../service.ts'
import { type CommandType, commandTypes, limits } from '../types.ts'
import { CommandReader, fields } from './command-reader.ts'
import { Pipeline, type Turn } from './pipeline.ts'
import { ResultWriter } from './result-writer.ts'
import type { EncodedRequest, Sender } from './run.ts'

const regroupingsMax = 3
const bitOf = (type: CommandType): number => 1 << (commandTypes.indexOf(type) + 1)
const repeatable = bitOf('place') | bitOf('trade')

/** An encoded request, with the metadata needed to authorize and route it. */
export class EncodedCommands {
  readonly bytes: Uint8Array
  readonly sender: Sender
  readonly count: number = 0
  readonly isAtomic: boolean
  readonly instruments = new Set<string>()
  readonly namesOtherUser: boolean = false
  readonly isIdempotent: boolean = true
  /** Told when a call to a shard fails, with the number of commands in it. */
  onError: ((error: OrbitError, count: number) => void) | undefined
  /** Once it is abandoned, the commands do not start after a wait. */
  job: Job | undefined
  /** A bit for each command type in the request. Bit 0 stands for invalid types. */
  readonly #types: number = 0

  /** Scans the request once to collect the metadata. Throws `orders.bad_request` if it is malformed or too long. */
  constructor(bytes: Uint8Array, sender: Sender) {
    const reader = new CommandReader(bytes)
    for (; reader.next(); this.count++) {
      const type = reader.integer(fields.type) ?? 0
      const bit = 1 << (type <= commandTypes.length ? type : 0)
      this.#types |= bit
      if ((bit & repeatable) === 0 && !reader.has(fields.reportId)) this.isIdempotent = false
      this.instruments.add(reader.instrument())
      this.namesOtherUser ||= reader.has(fields.user) && !reader.textEquals(fields.user, sender.user)
    }
    const { batchCommandsMax: max } = limits
    if (this.count > max) throw ordersErrors.bad_request({ field: 'commands', expected: `at most ${max}` })
    this.bytes = bytes
    this.sender = sender
    this.isAtomic = reader.isAtomic
  }

  has(type: CommandType): boolean {
    return (this.#types & bitOf(type)) !== 0
  }
}

export class EncodedOrders {
  readonly #router: Router

  constructor(router: Router) {
    this.#router = router
  }

  /** Creates a pipeline. Batches that share one take effect in submission order, even across failovers and splits. */
  pipeline(): Pipeline {
    return new Pipeline(this.#router)
  }

  /**
   * Runs a batch and returns the encoded `ExecuteResponse`. If a shard fails, each of its commands gets that error as
   * its result. Only an atomic batch fails as a whole.
   */
  execute(commands: EncodedCommands, pipeline?: Pipeline): Promise<Uint8Array> {
    const start = (): Promise<Uint8Array> => this.#execute(commands, pipeline, regroupingsMax)
    return pipeline === undefined ? start() : pipeline.run(start, commands.job)
  }

  async #execute(commands: EncodedCommands, pipeline: Pipeline | undefined, regroupings: number): Promise<Uint8Array> {
    const shardOf = new Map<string, number>()
    for (const name of commands.instruments) shardOf.set(name, this.#router.slots.shardOfSlot(slotOfInstrument(name)))
    const shards = [...new Set(shardOf.values())]
    if (shards.length === 1) return this.#send(shards[0]!, commands, pipeline, regroupings)
    if (commands.isAtomic && shards.length > 1) throw crossShard(shardOf)
    const { parts, partIndexes } = split(commands, shards.length, (name) => shards.indexOf(shardOf.get(name)!))
    for (const part of parts) {
      part.onError = commands.onError
      part.job = commands.job
    }
    const replies = await Promise.all(
      parts.map((part, index) => this.#send(shards[index]!, part, pipeline, regroupings)),
    )
    const joined = new ResultWriter(commands.count)
    const offsets = replies.map(() => 0)
    for (const index of partIndexes) offsets[index] = joined.copy(replies[index]!, offsets[index]!)
    return joined.finish()
  }

  #send(
    shard: number,
    commands: EncodedCommands,
    pipeline: Pipeline | undefined,
    regroupings: number,
  ): Promise<Uint8Array> {
    const { bytes, count, isAtomic: atomic, sender, job } = commands
    const options = {
      slots: Array.from(commands.instruments, slotOfInstrument),
      idempotent: commands.isIdempotent,
      job,
    }
    const send = async (turn: Turn | undefined): Promise<Uint8Array> => {
      const request: EncodedRequest = { kind: 'encoded', bytes, count, atomic, turn, ...sender }
      return (await this.#router.call<Uint8Array>(shard, serviceName, request, options)).value
    }
    const recover = (error: unknown): Uint8Array | Promise<Uint8Array> => {
      if (hasCode(error, 'routing.wrong_shard') && regroupings > 0)
        return this.#execute(commands, undefined, regroupings - 1)
      if (error instanceof OrbitError) commands.onError?.(error, count)
      if (atomic || !(error instanceof OrbitError)) throw error
      const results = new ResultWriter(count)
      for (let i = 0; i < count; i++) results.reject(toPlainError(error))
      return results.finish()
    }
    return pipeline === undefined ? send(undefined).catch(recover) : pipeline.send(shard, send, recover)
  }
}

/** Splits a request into parts by instrument. `partIndexes[i]` is the part that holds command `i`. */
function split(
  { bytes, sender }: EncodedCommands,
  partCount: number,
  partOf: (instrument: string) => number,
): { parts: EncodedCommands[]; partIndexes: number[] } {
  const ranges = Array.from({ length: partCount }, (): Uint8Array[] => [])
  const partIndexes: number[] = []
  for (const reader = new CommandReader(bytes); reader.next(); ) {
    const index = partOf(reader.instrument())
    ranges[index]!.push(bytes.subarray(reader.start, reader.end))
    partIndexes.push(index)
  }
  return { parts: ranges.map((part) => new EncodedCommands(Buffer.concat(part), sender)), partIndexes }
}

function crossShard(shardOf: ReadonlyMap<string, number>): Error {
  const [[instrument, shard]] = [...shardOf] as [[string, number]]
  const other = [...shardOf.keys()].find((name) => shardOf.get(name) !== shard)!
  return ordersErrors.cross_shard({ instrument, other })
}
