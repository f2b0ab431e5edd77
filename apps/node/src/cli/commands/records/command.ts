/** The definition of `orbit keyspaces`, and the flags and --json schemas that `--keyspace` adds to get, put, del and scan. */

import type { Command, Flag } from '../../args/command.ts'
import { commonFlags, dataFlag, urlFlag } from '../../flags.ts'
import type { Field, Schema } from '../../schemas.ts'

export const keyspacesCommand: Command = {
  name: 'keyspaces',
  summary: 'list the typed keyspaces',
  description: [
    'Lists each typed keyspace with its records, its estimated size, its codecs and its indexes. A server lists those that the user may read whole.',
  ],
  operands: [],
  flags: [
    dataFlag,
    {
      ...urlFlag,
      help: 'Use a running server instead of a directory: http://[USER@]HOST:PORT, or https://. The password is read from ORBIT_REDIS_PASSWORD.',
    },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit keyspaces', does: 'list those of ./data' },
    { line: 'orbit keyspaces --url http://127.0.0.1:8080', does: 'list those of a running server' },
  ],
  exits: ['store', 'network'],
}

export const indexFlag: Flag = {
  name: 'index',
  kind: 'text',
  value: 'NAME',
  help: 'List the records of --keyspace by this index. The prefix and the bounds are then index keys.',
}

export const ifRevisionFlag: Flag = {
  name: 'if-revision',
  kind: 'count',
  value: 'N',
  min: 0,
  help: 'With --keyspace, fail unless the record is at this revision, which get --json prints. 0 means that it must not exist.',
}

const where = 'standard output, one document'
const key: Field = { type: 'any', means: 'The key in readable JSON. With --hex or --base64, its encoded bytes.' }
const value: Field = { type: 'any', means: 'The value, in the same form.', optional: true }
const revision: Field = { type: 'number', means: 'The revision of the record.' }

export const recordSchemas = {
  keyspaces: {
    name: 'keyspaces',
    where,
    fields: {
      keyspaces: {
        type: 'list',
        means: 'The keyspaces, by name.',
        fields: {
          name: { type: 'text', means: 'The name.' },
          keyCodec: { type: 'text', means: 'The name of the key codec.' },
          valueCodec: { type: 'text', means: 'The name of the value codec.' },
          records: { type: 'number', means: 'Number of records.' },
          bytes: { type: 'number', means: 'Estimated size of the keys and values.' },
          writable: { type: 'boolean', means: 'False if only the application can write it.' },
          indexes: {
            type: 'list',
            means: 'The indexes.',
            fields: {
              name: { type: 'text', means: 'The name that --index takes.' },
              fields: { type: 'any', means: 'The indexed fields; missing for an index of a function.', optional: true },
              unique: { type: 'boolean', means: 'Whether it refuses duplicates.' },
              multiEntry: { type: 'boolean', means: 'Whether a record can have several index keys.' },
              ignoreCase: { type: 'boolean', means: 'Whether it compares texts in lower case.' },
              global: { type: 'boolean', means: 'Whether it spans the partitions of a partitioned keyspace.' },
              built: { type: 'boolean', means: 'Whether it can be read.' },
              scanned: { type: 'number', means: 'Number of records that its build has passed.' },
              failure: { type: 'text', means: 'What has stopped its build.', optional: true },
            },
          },
        },
      },
    },
  },
  getRecord: {
    name: 'get --keyspace',
    where,
    fields: {
      key,
      found: { type: 'boolean', means: 'Whether the record exists.' },
      value,
      revision: { ...revision, means: 'The revision of the record; 0 if it does not exist.' },
      expiresAt: { type: 'text', means: 'When it expires, in ISO 8601.', optional: true },
    },
  },
  putRecord: {
    name: 'put --keyspace',
    where,
    fields: { key, bytes: { type: 'number', means: 'Size of the encoded value.' }, revision },
  },
  delRecords: {
    name: 'del --keyspace',
    where,
    fields: {
      deleted: { type: 'number', means: 'Number of records that existed.' },
      keys: {
        type: 'list',
        means: 'The keys, in command-line order.',
        fields: { key, deleted: { type: 'boolean', means: 'Whether it existed.' } },
      },
    },
  },
  scanRecords: {
    name: 'scan --keyspace',
    where: 'standard output, one document per line',
    fields: { key, value: { ...value, means: 'The value, in the same form; not with --keys-only.' }, revision },
  },
} satisfies Record<string, Schema>
