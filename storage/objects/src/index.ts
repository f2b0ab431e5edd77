/** Object stores: the interface, its folder, S3 and Azure implementations, settings and errors. */

export { pause } from '@orbitkv/runtime'
export { openAzureObjects } from './azure.ts'
export { type S3Config, s3Config } from './config.ts'
export { isArchived, objectsErrors } from './errors.ts'
export { FolderObjects } from './folder.ts'
export { waitingOutFailures } from './retried-reads.ts'
export { type OpenObjectsOptions, openObjects } from './target.ts'
export { ThreadedFolder } from './threaded-folder.ts'
export type { ObjectStore, RequestOptions } from './types.ts'
