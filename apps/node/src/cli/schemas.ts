/**
 * The schemas of all --json output. docs/operating/json.md is generated from them, and tests validate output against
 * them. Fields may be added, but an existing field keeps its name, type and meaning.
 */

import { assert } from '@orbitkv/base'
import { actorSchemas } from './commands/actors/schemas.ts'
import { clientSchemas } from './commands/clients/command.ts'
import { clusterSchemas } from './commands/cluster/schemas.ts'
import { configSchema } from './commands/config-schema.ts'
import { debugSchemas } from './commands/debug/command.ts'
import { diskSchemas } from './commands/disk/command.ts'
import { ordersSchemas } from './commands/orders/schemas.ts'
import { recordSchemas } from './commands/records/command.ts'
import { regionSchemas } from './commands/region/schemas.ts'
import { requestSchemas } from './commands/requests/command.ts'
import { resetTimeSchema } from './commands/reset-time/command.ts'

export interface Field {
  readonly type: 'text' | 'number' | 'boolean' | 'bytes' | 'any' | 'object' | 'list'
  readonly means: string
  /** May be missing. */
  readonly optional?: boolean
  /** May be null. */
  readonly nullable?: boolean
  /** The fields of an object, or of each item of a list. If absent, any fields are allowed. */
  readonly fields?: Fields
}

export type Fields = Readonly<Record<string, Field>>

export interface Schema {
  /** The command that produces the document. */
  readonly name: string
  readonly where: string
  readonly fields: Fields
}

const text = (means: string): Field => ({ type: 'text', means })
const number = (means: string): Field => ({ type: 'number', means })
const boolean = (means: string): Field => ({ type: 'boolean', means })
/** A field that holds bytes: a string if they are valid UTF-8, otherwise {"base64": "…"}. */
const bytes = (means: string): Field => ({ type: 'bytes', means })
const object = (means: string, fields?: Fields): Field => ({
  type: 'object',
  means,
  ...(fields === undefined ? {} : { fields }),
})
const list = (means: string, fields: Fields): Field => ({ type: 'list', means, fields })
const optional = (field: Field): Field => ({ ...field, optional: true })
const nullable = (field: Field): Field => ({ ...field, nullable: true })

const listenerFields = { host: text('Address.'), port: number('Port.'), url: text('Base URL.') }

/** The field for per-store results. A sharded directory, or one with an etcd store, holds several stores. */
const perStore = optional({
  type: 'any',
  means: 'With several stores: a list of the same fields for each. The top level then has totals and the first store.',
})

const transfer = {
  notes: optional({ type: 'any', means: 'What was omitted, as a list of strings.' }),
  advice: optional({ type: 'any', means: 'Hints, such as a flag that the file may need, as a list of strings.' }),
  file: text('The file, as given on the command line.'),
  target: text('The data directory or server URL.'),
  finished: boolean('False if it was interrupted.'),
  records: number('Records processed so far, including those of earlier runs.'),
  resumed_at: number('Records processed by earlier runs.'),
  seconds: number('Duration of this run.'),
}

const backupFields = {
  directory: optional(text('The subdirectory of the store, such as shard-000 or etcd.')),
  store: text('Id of the store.'),
  backup: number('Sequence number of the backup within its store.'),
  kind: text('full, incremental or archive.'),
  finishedAt: text('When it finished.'),
  revision: number('Its latest revision.'),
  time: nullable(text('Time of that revision; null for an empty store.')),
  oldestRevision: number('The oldest revision that can be restored from it.'),
  bytesCopied: number('Bytes copied by this backup.'),
  bytesTotal: number("Size of all the store's files and cold objects at the time of the backup."),
}

export const schemas = {
  version: {
    name: '--version',
    where: 'standard output, one document',
    fields: { version: text('OrbitKV version.'), node: text('Node version.') },
  },
  serve: {
    name: 'serve',
    where: 'standard output, one document once it is listening; log lines are on standard error (--log-format json)',
    fields: {
      version: text('OrbitKV version.'),
      pid: number('Id of the server process.'),
      redis: object('The Redis listener.', {
        host: text('Address.'),
        port: number('Port.'),
        url: text('The URL to pass to --url.'),
        tls_port: nullable(number('TLS port; null if there is none.')),
      }),
      http: optional(object('The HTTP API.', listenerFields)),
      etcd: optional(object('The etcd API.', listenerFields)),
      orders: optional(object('The gRPC API of the order store.', listenerFields)),
      metrics: nullable(text('URL of the Prometheus metrics; null if disabled.')),
      data: nullable(text('The data directory; null with the memory backend.')),
      backend: text('The storage backend.'),
      durability: text('always, interval or none.'),
      shards: optional(number('Number of shards, if sharded.')),
      workers: optional(list('The workers, if sharded.', { port: number('Its own port.') })),
    },
  },
  log: {
    name: 'serve --log-format json',
    where: 'standard error, one document per line, with further fields for each event',
    fields: {
      time: text('ISO 8601, UTC.'),
      level: text('debug, info, warn or error.'),
      message: text('The log message.'),
    },
  },
  ...clusterSchemas,
  ...clientSchemas,
  ...debugSchemas,
  ...requestSchemas,
  ...diskSchemas,
  ...recordSchemas,
  ...regionSchemas,
  ...actorSchemas,
  ...ordersSchemas,
  get: {
    name: 'get',
    where: 'standard output, one document',
    fields: {
      key: bytes('The key.'),
      found: boolean('Whether it has a value.'),
      value: optional(bytes('The value, if it has one.')),
    },
  },
  put: {
    name: 'put',
    where: 'standard output, one document',
    fields: {
      key: bytes('The key.'),
      bytes: number('Size of the value.'),
      revision: optional(number('The revision of the write; not with --url.')),
    },
  },
  del: {
    name: 'del',
    where: 'standard output, one document',
    fields: {
      deleted: number('Number of keys that existed.'),
      keys: list('The keys, in command-line order.', {
        key: bytes('The key.'),
        deleted: boolean('Whether it existed.'),
      }),
    },
  },
  scan: {
    name: 'scan',
    where: 'standard output, one document per line',
    fields: { key: bytes('The key.'), value: optional(bytes('The value; not with --keys-only.')) },
  },
  import: {
    name: 'import',
    where: 'standard output, one document at the end',
    fields: {
      ...transfer,
      stored: number('Records stored. This and the next three counts include earlier runs.'),
      replaced: number('Stored records that overwrote an existing value. A lower bound after a resumed import.'),
      rejected: number('Records skipped by --on-error skip.'),
      expired: number('Records skipped because their expires_at had passed.'),
      rejects_file: nullable(text('Path of the rejects file; null if no record was rejected.')),
      verified: optional(number('Redis source: keys verified on both sides.')),
      mended: optional(number('Redis source: keys copied again in the last comparison; 0 if both sides were equal.')),
      followed: optional(number('Redis source: changes applied after the initial copy.')),
      followed_by: optional(
        nullable(text('Redis source: how changes were detected, events or comparisons; null without --follow.')),
      ),
    },
  },
  reject: {
    name: 'import --on-error skip',
    where: 'the rejects file, one document per line',
    fields: {
      file: text('The imported file.'),
      line: number('Line number, from 1.'),
      column: number('Column in characters, from 1.'),
      problem: text('A description of the problem.'),
      record: text('The original record.'),
    },
  },
  rejectedKey: {
    name: 'import --on-error skip, from a directory or Redis',
    where: 'the rejects file, one document per line',
    fields: {
      file: text('The source, as given on the command line.'),
      key: bytes('The skipped key.'),
      problem: text('A description of the problem.'),
    },
  },
  export: {
    name: 'export',
    where: 'standard output, one document at the end; standard error if the records go to standard output',
    fields: {
      ...transfer,
      format: text('csv, ndjson, parquet or etcd.'),
      left_out: number('Keys skipped because they hold Redis collections or were deleted before they were read.'),
    },
  },
  record: {
    name: 'export --format ndjson',
    where: 'the file, one document per line; import reads it back',
    fields: {
      definitions: optional(object('In the first line, the definition of each keyspace.')),
      keyspace: optional(text('The keyspace. The key and the value are then the JSON of what its codecs decode.')),
      key: bytes('The key.'),
      value: bytes('The value.'),
      expires_at: optional(number('Unix time in milliseconds.')),
    },
  },
  stats: {
    name: 'stats',
    where: 'standard output, one document',
    fields: {
      target: text('The data directory or server URL.'),
      stats: object(
        'For a directory, the fields of `StoreStats`. For a server, the sections of INFO, each an object of strings. Fields may be added.',
      ),
    },
  },
  verify: {
    name: 'verify',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      ok: boolean('Whether no corruption was found.'),
      faults: list('Corruptions found.', {
        file: text('The file.'),
        offset: number('Byte offset in the file.'),
        problem: text('A description of the problem.'),
      }),
      unchecked: list('What could not be checked.', { part: text('The files or objects, and why.') }),
      batchesChecked: number('Batches read.'),
      recordsChecked: number('Records read.'),
      bytesChecked: number('Bytes read.'),
    },
  },
  convert: {
    name: 'convert',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      backend: text('The new backend.'),
      stores: list('The stores in it.', {
        path: text('The directory of the store.'),
        from: text('Its previous backend.'),
        to: text('Its new backend.'),
        records: number('Records copied and verified; 0 if it already used the backend.'),
        revision: number('Its revision.'),
      }),
    },
  },
  tier: {
    name: 'tier',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      stores: list('The stores in it.', {
        path: text('The directory of the store.'),
        hotBytes: number('Bytes in the data directory.'),
        warmBytes: number('Bytes in the warm directory.'),
        coldBytes: number('Bytes of the objects that this store owns or borrows.'),
        coldObjects: number('Number of those objects.'),
        retainedBytes: number('Cold bytes that only backups or replicas may need.'),
        lostKeys: optional(
          list('With repair: the keys whose cold values are lost.', {
            object: text('The cold object.'),
            keyspace: number('The keyspace.'),
            key: bytes('The key.'),
          }),
        ),
      }),
    },
  },
  repair: {
    name: 'repair',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      ok: boolean('Whether the store was undamaged.'),
      repaired: optional(text('The directory of the repaired store.')),
      faults: list('Corruptions found.', {
        file: text('The file.'),
        offset: number('Byte offset in the file.'),
        problem: text('A description of the problem.'),
      }),
      unused: optional(list('Files whose data the repair did not use. It may be newer.', { file: text('The file.') })),
      lost: list('File ranges that could not be recovered.', {
        file: text('The file.'),
        offset: number('Byte offset in the file.'),
        bytes: number('Length in bytes.'),
        positions: optional(
          object('In the log: the lost batches.', {
            first: number('Position of the first.'),
            last: number('Position of the last.'),
          }),
        ),
        recordsSaved: optional(number('Records recovered from these batches.')),
        records: optional(number('Records in a missing sorted segment.')),
        keyAfter: optional(bytes('For a sorted segment or table: no lost key is less than this one.')),
        keyBefore: optional(bytes('For a sorted segment or table: the lost keys are less than this one.')),
      }),
      indexesToRebuild: optional(
        list('Indexes that are built again when a program next declares them.', {
          keyspace: text('The keyspace.'),
          index: text('The index.'),
        }),
      ),
      keyspacesRenamed: optional(
        list('Keyspaces whose names were lost.', { name: text('The new name, by which it can be exported.') }),
      ),
      batchesKept: number('Intact batches in the log.'),
      recordsKept: number('Records kept from the log and from the sorted segments or table.'),
    },
  },
  unlock: {
    name: 'unlock',
    where: 'standard output, one document',
    fields: { path: text('The data directory.'), removed: number('Number of locks removed.') },
  },
  compact: {
    name: 'compact',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      bytesBefore: number('Bytes of records before compaction.'),
      bytesAfter: number('Bytes of records after compaction.'),
    },
  },
  resetTime: resetTimeSchema,
  backup: {
    name: 'backup',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      target: text('The backup target.'),
      ...backupFields,
      stores: perStore,
    },
  },
  backupList: {
    name: 'backup list',
    where: 'standard output, one document',
    fields: {
      target: text('The backup target.'),
      owner: optional(text('Id of the store that owns the target, if it has recorded one.')),
      backups: list('The backups of each store, in order.', backupFields),
    },
  },
  backupAdopt: {
    name: 'backup adopt',
    where: 'standard output, one document',
    fields: {
      target: text('The backup target.'),
      owner: text('Id of the store that owns it now.'),
      predecessors: list('The stores whose backups it deletes as they expire.', { store: text('Id of the store.') }),
      revisionNext: optional(number('For an old copy: the revision from which its first shard continues.')),
    },
  },
  backupVerify: {
    name: 'backup verify',
    where: 'standard output, one document; exit code 5 if it finds damage',
    fields: {
      target: text('The backup target.'),
      store: text('Id of the store.'),
      ok: boolean('Whether nothing is damaged or missing.'),
      faults: list('Damaged or missing objects.', {
        object: text('The object, or the backup that is incomplete.'),
        file: text('The store file that the object belongs to, if any.'),
        problem: text('A description of the problem.'),
      }),
      points: list('What a restore of the newest backups gives. Empty if an object is damaged or missing.', {
        shard: number('The shard.'),
        directory: text('Its directory in the target, if any.'),
        revision: number('The revision that it is restored to.'),
        time: number('When that revision was written, in Unix milliseconds.'),
        revisionHeld: number('The newest revision in its backups.'),
        droppedFrom: optional(number('The time of the first write that the backups hold and the restore drops.')),
      }),
      losses: optional({ type: 'any', means: 'Each `shard` that a restore cuts short, `since` a Unix time in ms.' }),
      unchecked: optional({ type: 'any', means: 'What was not checked, as a list of strings.' }),
      backupsChecked: number('Backups.'),
      piecesChecked: number('Objects.'),
      bytesChecked: number('Bytes of objects.'),
    },
  },
  backupPrune: {
    name: 'backup prune',
    where: 'standard output, one document',
    fields: {
      target: text('The backup target.'),
      store: text('Id of the store.'),
      backupsRemoved: number('Backups outside the retention period.'),
      piecesRemoved: number('Objects that no remaining backup needed.'),
      backupsKept: number('Remaining backups.'),
      backupsRetained: optional(number('Expired backups that the bucket does not allow to be deleted yet.')),
      piecesRetained: optional(number('Unused objects that the bucket does not allow to be deleted yet.')),
      note: optional(text('Why expired backups were kept, and what to run.')),
    },
  },
  restore: {
    name: 'restore',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      target: text('The backup target.'),
      from: text('Id of the store that was backed up.'),
      store: text('Id of the new store.'),
      revision: number('The restored revision.'),
      time: nullable(text('Time of that revision; null for an empty store.')),
      revisionNext: number('The revision from which the new store continues.'),
      keys: number('Number of keys.'),
      bytes: number('Total size of the files.'),
      files: number('Files.'),
      stores: perStore,
      losses: optional({ type: 'any', means: 'Each `shard` that a restore cuts short, `since` a Unix time in ms.' }),
      unchecked: optional({ type: 'any', means: 'What was not checked, as a list of strings.' }),
      seconds: number('Elapsed time, including opening the store.'),
    },
  },
  restoreCluster: {
    name: 'restore --cluster',
    where: 'standard output, one document',
    fields: {
      path: text('The data directory.'),
      target: text('The backup target.'),
      cluster: text('Id of the new cluster.'),
      node: text('Id of this node.'),
      shards: list('The shards that this run has restored.', {
        shard: number('Id of the shard.'),
        revision: number('The restored revision.'),
        bytes: number('Size of its files.'),
      }),
      bytes: number('Total size of the files.'),
      losses: optional({ type: 'any', means: 'Each `shard` that a restore cuts short, `since` a Unix time in ms.' }),
      unchecked: optional({ type: 'any', means: 'What was not checked, as a list of strings.' }),
      seconds: number('Elapsed time, including the wait for other nodes.'),
    },
  },
  bench: {
    name: 'bench',
    where: 'standard output, one document at the end',
    fields: {
      version: text('OrbitKV version.'),
      machine: object('The machine that ran the benchmark.', {
        cores: number('Number of logical processors.'),
        processor: text('Processor model.'),
        memory_bytes: number('Memory of the machine.'),
        platform: text('System and architecture, such as linux-x64.'),
        node: text('Version of Node.'),
      }),
      settings: object('The benchmark settings.', {
        keys: number('Keys in the store.'),
        value_bytes: number('Size of each value.'),
        seconds: number('Time limit of each measurement.'),
        seed: number('Seed of keys and values.'),
        backend: text('The storage backend.'),
        path: text('The data directory, or the parent of the temporary one.'),
      }),
      results: list('One for each measurement, in the order they ran.', {
        name: text('put_batch, put, put_durable, put_durable_100, get, view or range_100.'),
        does: text('A description of one operation.'),
        operations: number('Number of operations.'),
        seconds: number('Elapsed time.'),
        operations_per_second: number('Throughput.'),
        p50_microseconds: number('Median latency; put_batch times a whole batch.'),
        p99_microseconds: number('99th percentile latency.'),
        p999_microseconds: number('99.9th percentile latency.'),
      }),
    },
  },
  plan: {
    name: 'plan',
    where: 'standard output, one document; each number has its unit, and null means unbounded',
    fields: {
      version: text('OrbitKV version.'),
      title: text('The title of the plan, if any.'),
      node_kind: text('Machine type.'),
      backend: text('mmap, lsm, rocksdb, btree or objects.'),
      binding: { type: 'any', means: 'Names of the resources that need the most nodes, as a list of strings.' },
      inputs: object('Every input by its id: value, unit, and origin (file, flag, default, kind or backend).'),
      figures: object(
        'Every figure by id: value, unit, text (formatted for display), label, formula, with_numbers (the formula with values substituted) and inputs (the ids that it reads). planner.md lists the ids.',
      ),
      notes: list('Warnings and advice about the plan.', {
        about: text('The figure or input.'),
        text: text('The note.'),
      }),
      scenarios: list('Variants of the plan: on demand, reserved, spot, tiered, and those defined in the file.', {
        name: text('The scenario.'),
        figures: object('Values by figure id.'),
      }),
      growth: list('The plan in later years.', {
        year: number("Years after the plan's date; 0 is the plan itself."),
        binding: { type: 'any', means: 'The binding resources in that year.' },
        figures: object('Values by figure id.'),
      }),
      headroom: object('When growth exceeds the planned capacity.', {
        days: nullable(number("Days after the plan's date; null if never.")),
        binding: { type: 'any', means: 'The resources that are exhausted on that day.' },
      }),
      varied: optional(
        object('With --vary.', {
          input: text('Id of the input.'),
          points: list('One for each value, in order.', {
            value: number('The value of the input.'),
            figures: object('Values by figure id.'),
          }),
        }),
      ),
      simulation: optional(
        object('With --simulate, for a year. Estimates have value, low and high (95%), and method.', {
          seed: number('The random seed.'),
          target: number('The availability target.'),
          partition_reads: object('Availability of reads of any key, with the verdict: holds, fails or undecided.'),
          partition_writes: object('The same for writes.'),
          cluster_reads: object('Availability of all keys at once, for reads.'),
          cluster_writes: object('The same for writes.'),
          partition_loss: object('Probability that a given partition is lost.'),
          cluster_loss: object('Probability that any data is lost.'),
          partition_loss_by_formula: number('The closed-form loss probability of a given partition, for comparison.'),
        }),
      ),
    },
  },
  config: configSchema,
  error: {
    name: 'any command that fails',
    where: 'standard error, one document as the last line; the exit code is as without --json',
    fields: {
      error: object('The error.', {
        code: text('Stable; see docs/errors.md.'),
        message: text('A human-readable message with a remedy.'),
        retry: text('Whether a retry can help: no, later (once something has changed) or now.'),
        exit: number('The exit code.'),
      }),
    },
  },
} as const satisfies Record<string, Schema>

/** Lists the ways in which a document violates its schema. Unknown fields are violations unless `open` is set. */
export function differences(document: unknown, fields: Fields, open = false, path = ''): string[] {
  if (typeof document !== 'object' || document === null || Array.isArray(document))
    return [`${path === '' ? 'the document' : path} is not an object`]
  const found = document as Record<string, unknown>
  const unknown = open ? [] : Object.keys(found).filter((name) => !Object.hasOwn(fields, name))
  return [
    ...unknown.map((name) => `${path}${name} is not in the schema`),
    ...Object.entries(fields).flatMap(([name, field]) => fieldDifferences(found[name], field, `${path}${name}`)),
  ]
}

function fieldDifferences(value: unknown, field: Field, path: string): string[] {
  if (value === undefined) return field.optional === true ? [] : [`${path} is missing`]
  if (value === null) return field.nullable === true ? [] : [`${path} is null`]
  switch (field.type) {
    case 'any':
      return []
    case 'text':
      return typeof value === 'string' ? [] : [`${path} is not a string`]
    case 'number':
    case 'boolean':
      return typeof value === field.type ? [] : [`${path} is not a ${field.type}`]
    case 'bytes':
      return typeof value === 'string' || typeof (value as { base64?: unknown }).base64 === 'string'
        ? []
        : [`${path} is neither text nor base64`]
    case 'object':
      return differences(value, field.fields ?? {}, field.fields === undefined, `${path}.`)
    case 'list': {
      assert(field.fields !== undefined, 'a list field describes its items')
      const { fields } = field
      return Array.isArray(value)
        ? value.flatMap((item, index) => differences(item, fields, false, `${path}[${index}].`))
        : [`${path} is not a list`]
    }
  }
}
