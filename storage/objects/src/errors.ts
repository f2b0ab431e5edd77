/** Errors of object stores; documented in docs/errors.md. `where` is the folder, or the endpoint and bucket. */

import { defineErrors } from '@orbitkv/base'

export const objectsErrors = defineErrors('objects', {
  bad_key: { retry: 'no', text: 'invalid object key {key}: {problem}' },
  bad_target: { retry: 'no', text: 'invalid object storage target {target}: {problem}' },
  too_large: { retry: 'no', text: 'the object {key} has {bytes} bytes; the limit is {max}' },
  not_found: { retry: 'no', text: 'there is no object {key} in {where}' },
  exists: { retry: 'no', text: 'the object {key} already exists in {where}' },
  corrupt: {
    retry: 'no',
    text: 'the object {key} in {where} is damaged at byte {offset}: {problem}; use another copy',
  },
  no_bucket: { retry: 'no', text: '{operation} {key}: {where} does not exist; create the bucket or correct its name' },
  wrong_region: {
    retry: 'no',
    text: '{operation} {key}: {where} is in another region ({reason}); set persistence.s3.region to {region}',
  },
  no_encryption: {
    retry: 'no',
    text: '{operation} {key}: {where} cannot encrypt objects ({reason}); configure its KMS, or set enable_server_side_encryption=false in the target URL or in [persistence.s3]',
  },
  no_credentials: {
    retry: 'no',
    text: 'no credentials for {where}: {reason}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a profile',
  },
  credentials_expired: {
    retry: 'later',
    text: '{operation} {key}: the credentials for {where} have expired; renew them',
  },
  denied: { retry: 'no', text: '{operation} {key}: access to {where} denied ({reason}); check credentials and policy' },
  retained: {
    retry: 'later',
    text: '{operation} {key}: {where} still retains the object ({reason}); wait for its retention period or hold to end',
  },
  refused: { retry: 'no', text: '{operation} {key}: {where} rejected the request ({reason})' },
  unreachable: { retry: 'later', text: '{operation} {key}: no answer from {where} in {attempts} attempts ({reason})' },
  overloaded: { retry: 'later', text: '{operation} {key}: {where} throttled {attempts} attempts ({reason})' },
  server_failed: { retry: 'later', text: '{operation} {key}: {where} failed in {attempts} attempts ({reason})' },
  truncated: {
    retry: 'later',
    text: '{operation} {key}: the response from {where} was truncated in {attempts} attempts ({reason})',
  },
  sdk_missing: {
    retry: 'no',
    text: 'S3 needs the package @aws-sdk/client-s3: npm install @aws-sdk/client-s3 (add --global if OrbitKV is installed globally)',
  },
  azure_sdk_missing: {
    retry: 'no',
    text: 'objects in Azure need the package @azure/storage-blob: npm install @azure/storage-blob (add --global if OrbitKV is installed globally)',
  },
  azure_identity_missing: {
    retry: 'no',
    text: 'a managed identity in Azure needs the package @azure/identity: npm install @azure/identity (add --global if OrbitKV is installed globally)',
  },
  no_identity: {
    retry: 'later',
    text: 'the managed identity has no token for {where} ({reason}); assign an identity, or set AZURE_STORAGE_CONNECTION_STRING',
  },
  stopped: { retry: 'later', text: '{operation} {key} in {where} was stopped' },
})

/** Whether a read has failed because the object is in an archive class, to which a lifecycle rule moves old objects. */
export function isArchived(error: unknown): boolean {
  const { name, details } = Object((error as Error | undefined)?.cause)
  return name === 'InvalidObjectState' || details?.errorCode === 'BlobArchived'
}
