/** gRPC status codes, and the error that carries one to the caller. */

export const status = {
  ok: 0,
  cancelled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const

export class GrpcError extends Error {
  override readonly name = 'GrpcError'
  readonly status: number

  constructor(code: number, message: string) {
    super(message)
    this.status = code
  }
}

/** Any other error becomes `code`, with its message. */
export function toGrpcError(error: unknown, code: number = status.internal): GrpcError {
  if (error instanceof GrpcError) return error
  return new GrpcError(code, error instanceof Error ? error.message : String(error))
}

/** Whether a status blames the server and not the request, as 5xx does in HTTP. The list is OpenTelemetry's. */
export function isServerStatus(code: number): boolean {
  return (
    code === status.unknown ||
    code === status.deadlineExceeded ||
    (code >= status.unimplemented && code <= status.dataLoss)
  )
}
