/** Settings of S3, which are the section `[persistence.s3]`, and of an `azure://` target. */

import { choice, config, count, duration, flag, hour, second, text, type Values } from '@orbitkv/base'

export const s3Config = config({
  endpoint: text({
    default: '',
    why: 'service address, such as minio.local:9000; empty means AWS',
  }),
  region: text({ default: '', why: 'bucket region; empty uses the AWS environment and profile' }),
  bucket: text({ default: '', why: 'bucket name' }),
  prefix: text({ default: 'orbit', why: 'prefix of every object key' }),
  addressing: choice({
    default: 'auto',
    choices: ['auto', 'path', 'host'],
    why: 'whether requests name the bucket in the path or in the host name; auto uses the path if endpoint is set',
  }),
  enableSsl: flag({ default: true, why: 'connect with TLS' }),
  connectionTimeout: duration({
    default: 30 * second,
    min: 1,
    max: 1 * hour,
    why: 'connect and idle timeout of each attempt',
  }),
  retryCount: count({ default: 3, min: 0, max: 100, why: 'retries of a failed request' }),
  enableServerSideEncryption: flag({
    default: true,
    why: 'encrypt objects at rest, with the default KMS key of the bucket or else AES256',
  }),
  kmsKey: text({
    default: '',
    why: "id or ARN of the KMS key for new objects, or its resource name on Google; empty uses the bucket's default",
  }),
  storageClass: text({
    default: '',
    why: "storage class of new objects, such as STANDARD_IA, or NEARLINE on Google; empty uses the bucket's default",
  }),
  serviceChecksums: choice({
    default: 'when_required',
    choices: ['when_required', 'when_supported'],
    why: 'when the SDK adds its own checksums, which older services mishandle; Content-MD5 is always sent',
  }),
})

/** The settings that a program passes. It sets `addressing` in the target's query. */
export type S3Config = Values<Omit<typeof s3Config.settings, 'addressing'>>
export type S3Settings = S3Config & Partial<Values<Pick<typeof s3Config.settings, 'addressing'>>>

export const azureConfig = config({
  connectionTimeout: s3Config.settings.connectionTimeout,
  retryCount: s3Config.settings.retryCount,
  accessTier: choice({
    default: 'default',
    choices: ['default', 'Hot', 'Cool', 'Cold'],
    why: 'access tier of new blobs; those in Archive could not be read',
  }),
  encryptionScope: text({ default: '', why: 'encryption scope of new blobs, which selects a key in Key Vault' }),
})

export type AzureConfig = Values<typeof azureConfig.settings>
