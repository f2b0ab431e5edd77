/** The --json schema of `orbit config`. */

import type { Field, Fields, Schema } from '../schemas.ts'

const text = (means: string): Field => ({ type: 'text', means })
const boolean = (means: string): Field => ({ type: 'boolean', means })
const list = (means: string, fields: Fields): Field => ({ type: 'list', means, fields })

const verdict: Fields = {
  starts: boolean('Whether the next start succeeds.'),
  ports: list('The ports that it opens.', {
    listener: text('redis, redisWorker, redisTls, peers, http, etcd, orders or metrics.'),
    host: text('The address.'),
    port: { type: 'number', means: 'The port; 0 if the system picks one.' },
    tls: boolean('Whether it uses TLS.'),
    needsCertificate: boolean('Whether a client must show a certificate.'),
    withoutLogin: text('Who is admitted without a password: nobody, this machine, anybody or unknown.'),
  }),
  unchecked: { type: 'any', means: 'A list of what the check could not read, and why.', optional: true },
  changes: {
    type: 'object',
    means: 'What a restart would change; null unless a running server has recorded its state.',
    nullable: true,
    fields: {
      settings: { type: 'any', means: 'A list of keys.' },
    },
  },
}

export const configSchema: Schema = {
  name: 'config check, config show',
  where: 'standard output, one document, even if the configuration is invalid',
  fields: {
    ok: boolean('Whether the configuration is valid. With --strict it must also have no notes.'),
    file: { ...text('The file that was read; null if there is none.'), nullable: true },
    faults: list('The errors.', {
      key: text('The key, or the unknown name as written.'),
      value: { type: 'any', means: 'The given value.', nullable: true },
      origin: text('File and line, variable or flag.'),
      fault: text('The problem and its remedy.'),
    }),
    notes: list('The findings that are not errors. Some are listed only with --strict.', {
      key: text('The key.'),
      origin: text('File and line, variable or flag.'),
      note: text('The finding.'),
    }),
    values: list('Every key.', {
      key: text('The key.'),
      value: { type: 'any', means: 'The effective value; bytes and milliseconds as numbers.' },
      origin: text('File and line, variable, flag, or "default".'),
      variable: text('The variable that sets it.'),
      acts: boolean('Whether it has an effect.'),
      recorded: {
        type: 'object',
        means: "What commands take from the store's record instead: its `option` of `open`, `value` and `origin`.",
        optional: true,
      },
    }),
    verdict: { type: 'object', means: 'Only with --strict.', optional: true, fields: verdict },
  },
}
