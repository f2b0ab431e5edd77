/** Errors that pass between a server and a runner. They keep their code and their original stack trace. */

import { traceOf } from '@orbitkv/actors/runner'
import { fromPlainError, toPlainError } from '@orbitkv/routing'
import type { Answer, RemoteError } from './messages.ts'

export function toRemoteError(error: unknown): RemoteError {
  return { ...toPlainError(error), trace: traceOf(error) }
}

export function fromRemoteError(remote: RemoteError): Error {
  return withTrace(fromPlainError(remote), remote.trace)
}

/** Replaces the error's stack frames with `trace`. This process's own frames are irrelevant to the user's code. */
export function withTrace(error: Error, trace = ''): Error {
  error.stack = `${error.name}: ${error.message}\n${trace.replace(/^(?=.)/gm, '    ')}`
  return error
}

export function answerOf(run: () => unknown): Answer {
  try {
    return { value: run() }
  } catch (error) {
    return { error: toPlainError(error) }
  }
}

export function valueOf<Value>(answer: Answer): Value {
  if ('error' in answer) throw fromPlainError(answer.error)
  return answer.value as Value
}
