/** Errors that pass between a server and a runner. They keep their code, their causes and their original stack trace. */

import { causesOf, traceOf } from '@orbitkv/actors/runner'
import { fromPlainError, toPlainError } from '@orbitkv/routing'
import type { Answer, RemoteError } from './messages.ts'

export function toRemoteError(error: unknown): RemoteError {
  return { ...toPlainError(error), trace: traceOf(error), causes: causesOf(error) }
}

export function fromRemoteError(remote: RemoteError): Error {
  const error = withTrace(fromPlainError(remote), remote.trace)
  let outer = error
  for (const cause of remote.causes ?? []) {
    outer.cause = Object.assign(new Error(), cause)
    outer = outer.cause as Error
  }
  return error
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
