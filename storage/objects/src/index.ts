/** Object stores: the interface, its folder, S3 and Azure implementations, settings and errors. */

export { pause } from '@orbitkv/runtime'
export { type AzureOptions, openAzureObjects } from './azure.ts'
export { objectBytesMax } from './checksums.ts'
export { type S3Config, s3Config } from './config.ts'
export { objectsErrors } from './errors.ts'
export { FolderObjects, type FolderOptions } from './folder.ts'
export { waitingOutFailures } from './retried-reads.ts'
export { openS3Objects, type S3Options } from './s3.ts'
export { type OpenObjectsOptions, openObjects } from './target.ts'
export { ThreadedFolder } from './threaded-folder.ts'
export type { ListOptions, ObjectInfo, ObjectStore, PutOptions, RequestOptions } from './types.ts'
