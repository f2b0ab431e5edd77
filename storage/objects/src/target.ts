/**
 * Opens an object store from a target string: a folder path, `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or
 * `azure://CONTAINER/PREFIX`. A bucket may be followed by settings of `[persistence.s3]`, as in
 * `?endpoint=http://127.0.0.1:9000&region=eu-west-1`.
 */

import { type Clock, type Disk, isRealDisk, type RandomUint32 } from '@orbitkv/runtime'
import { openAzureObjects } from './azure.ts'
import { type S3Config, type S3Settings, s3Config } from './config.ts'
import { objectsErrors } from './errors.ts'
import { assertNoStore, FolderObjects } from './folder.ts'
import { isGoogleBucketName } from './google.ts'
import { openS3Objects } from './s3.ts'
import { settingsOfQuery } from './target-query.ts'
import { ThreadedFolder } from './threaded-folder.ts'
import type { ObjectStore } from './types.ts'

export interface OpenObjectsOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Whether another thread uses a folder on a real disk, so that a hung volume cannot block this one. */
  readonly isOffLoop?: boolean
  /** Defaults for the settings that the target does not specify. */
  readonly s3?: Readonly<Partial<S3Config>>
}

/**
 * Settings for Google Cloud Storage's S3 interface. They override the S3 settings, which may be meant for another service,
 * and a target's query overrides both. Google always encrypts, and rejects the header that requests it.
 */
const googleSettings = {
  endpoint: 'storage.googleapis.com',
  enableSsl: true,
  region: 'auto',
  enableServerSideEncryption: false,
}

/**
 * Opens the object store that `target` names, without making a request. Throws if the target is invalid
 * (`objects.bad_target`) or the service's SDK is not installed.
 */
export async function openObjects(target: string, options: OpenObjectsOptions): Promise<ObjectStore> {
  if (target === '')
    throw objectsErrors.bad_target({ target: "''", problem: 'specify a directory or s3://BUCKET/PREFIX' })
  if (target.startsWith('azure://')) return openAzureObjects(target, options)
  if (!/^(s3|gs):\/\//.test(target)) {
    if (/^[a-z][a-z0-9+.-]*:\/\//i.test(target)) {
      throw objectsErrors.bad_target({ target, problem: 'only directories, s3://, gs:// and azure:// are supported' })
    }
    const threaded = options.isOffLoop && isRealDisk(options.disk) && (await ThreadedFolder.open(target))
    if (threaded) return threaded
    assertNoStore(options.disk, target)
    return new FolderObjects(target, options)
  }
  const { clock, randomUint32 } = options
  const config = s3Target(target, { ...options.s3, ...(target.startsWith('gs://') ? googleSettings : {}) })
  const isGoogle = target.startsWith('gs://') || /(^|[./])storage\.googleapis\.com([:/]|$)/.test(config.endpoint)
  if (!(isGoogle ? isGoogleBucketName(config.bucket) : /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(config.bucket))) {
    throw objectsErrors.bad_target({ target, problem: `'${config.bucket}' is not a valid bucket name` })
  }
  return openS3Objects({ clock, randomUint32, config, isGoogle })
}

/** The settings of an `s3://` or `gs://` target. Those in the target override `given`. */
function s3Target(target: string, given: Readonly<Partial<S3Config>>): S3Settings {
  const [path = '', query = ''] = target.slice('s3://'.length).split('?', 2)
  const [bucket = '', ...rest] = path.split('/')
  // Reject credentials first, because the error for an invalid bucket name would quote part of the secret.
  if (bucket.includes(':') && path.includes('@')) {
    throw objectsErrors.bad_target({ target, problem: 'credentials belong in the environment, not in the target' })
  }
  const prefix = rest.filter((name) => name !== '').join('/')
  const raw: Record<string, unknown> = { ...given, ...settingsOfQuery(query) }
  // An endpoint with a scheme determines whether TLS is used.
  const endpoint = String(raw.endpoint ?? '')
  if (query !== '' && endpoint.includes('://')) raw.enableSsl = endpoint.startsWith('https://')
  if (bucket !== '') raw.bucket = bucket
  if (bucket !== '') raw.prefix = prefix
  const { values, faults } = s3Config.read(raw)
  const [fault] = faults
  if (fault !== undefined) throw objectsErrors.bad_target({ target, problem: `${fault.field} ${fault.fault}` })
  if (/^(GLACIER|DEEP_ARCHIVE)$/i.test(values.storageClass)) {
    const problem = `objects of the class ${values.storageClass} cannot be read at once; use GLACIER_IR`
    throw objectsErrors.bad_target({ target, problem })
  }
  return values
}
