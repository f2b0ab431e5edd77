/** Translates SDK errors into ours, and picks the transient ones that the SDK has not already retried. */

import { hasCode, OrbitError } from '@orbitkv/base'
import { objectsErrors } from './errors.ts'
import type { Failure } from './retry.ts'

export interface RequestName {
  readonly operation: string
  readonly key: string
  /** Bucket and endpoint. */
  readonly where: string
}

/** The fields of an SDK error that are inspected. */
interface SdkError {
  readonly name?: string
  readonly message?: string
  readonly code?: string
  readonly $metadata?: { readonly httpStatusCode?: number; readonly attempts?: number }
  readonly $response?: { readonly headers?: Readonly<Record<string, string>> }
}

const expiredNames = new Set(['ExpiredToken', 'ExpiredTokenException', 'TokenRefreshRequired', 'RequestExpired'])
const throttlingNames = new Set([
  'SlowDown',
  'TooManyRequests',
  'TooManyRequestsException',
  'Throttling',
  'ThrottlingException',
])
/** Error codes of a connection that broke during the response. */
const disconnectCodes = new Set(['ECONNRESET', 'ECONNABORTED', 'ERR_STREAM_PREMATURE_CLOSE', 'EPIPE'])

type Kind = 'overloaded' | 'server_failed' | 'unreachable' | 'truncated'

export function classifyFailure(error: unknown, request: RequestName): Failure {
  // Already an OrbitKV error. Corruption and truncation may have happened in transit, so they are retried.
  if (error instanceof OrbitError) {
    return { isRetryable: hasCode(error, 'objects.corrupt') || hasCode(error, 'objects.truncated'), error: () => error }
  }
  const { name = '', message = '', code = '', $metadata, $response } = (error ?? {}) as SdkError
  const status = $metadata?.httpStatusCode ?? 0
  const reason = [name === 'Error' ? code : name, message].filter((part) => part !== '').join(': ')
  const transient = (kind: Kind): Failure => ({
    // Retry only what the SDK has not retried: a conflict between conditional writes (409), or an error while reading
    // the response body, which has no `$metadata`.
    isRetryable: $metadata?.attempts === undefined || status === 409,
    error: (rounds) => objectsErrors[kind]({ ...request, attempts: rounds - 1 + attemptsOf(error), reason }, error),
  })
  const permanent = (kind: Exclude<keyof typeof objectsErrors.specs, Kind>): Failure => ({
    isRetryable: false,
    error: () => objectsErrors[kind]({ ...request, reason }, error),
  })
  if (name === 'AbortError') return permanent('stopped')
  if (expiredNames.has(name)) return permanent('credentials_expired')
  if (name === 'CredentialsProviderError') return permanent('no_credentials')
  if (isRetained(error)) return permanent('retained')
  if (isUploadGone(error)) return { ...transient('server_failed'), isRetryable: true }
  if (name === 'NoSuchBucket') return permanent('no_bucket')
  if ([301, 307].includes(status) || name === 'AuthorizationHeaderMalformed') {
    const region = $response?.headers?.['x-amz-bucket-region'] ?? "the bucket's region"
    return { isRetryable: false, error: () => objectsErrors.wrong_region({ ...request, region, reason }, error) }
  }
  if ([400, 501].includes(status) && /server.side.encryption|\bKMS\b/i.test(message)) return permanent('no_encryption')
  if (status === 501) return permanent('refused')
  if (throttlingNames.has(name) || status === 503 || status === 429) return transient('overloaded')
  if (status >= 500 || name === 'RequestTimeout' || status === 409) return transient('server_failed')
  if (status === 401 || status === 403) return permanent('denied')
  if (status === 404) return permanent('not_found')
  if (status === 412) return permanent('exists')
  if (status >= 300) return permanent('refused')
  if (status >= 200 && disconnectCodes.has(code)) return transient('truncated')
  return transient(message === 'aborted' ? 'truncated' : 'unreachable')
}

/** Whether the service refused to replace or delete an object because of a retention policy or a hold. */
export function isRetained(error: unknown): boolean {
  return /^(RetentionPolicyNotMet|ObjectUnderActiveHold|ObjectLocked)/i.test(
    (error as SdkError | undefined)?.name ?? '',
  )
}

/** Whether a multipart upload has been completed or aborted. */
export function isUploadGone(error: unknown): boolean {
  return (error as SdkError | undefined)?.name === 'NoSuchUpload'
}

export function statusOf(error: unknown): number | undefined {
  return (error as SdkError | undefined)?.$metadata?.httpStatusCode
}

/** How often the SDK sent the request. */
export function attemptsOf(error: unknown): number {
  return (error as SdkError | undefined)?.$metadata?.attempts ?? 1
}
