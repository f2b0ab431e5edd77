/** Requests to the HTTP API, and the session whose credentials they carry. Credentials last until the tab closes. */

import { toBase64, utf8 } from './bytes.ts'
import { discardDrafts, mayDiscardDrafts } from './drafts.ts'

export interface ErrorBody {
  readonly status: number
  readonly code: string
  readonly message: string
}

/** Status 0 means that no reply arrived. */
export class ApiError extends Error {
  readonly status: number
  readonly code: string

  constructor({ status, code, message }: ErrorBody) {
    super(message)
    this.status = status
    this.code = code
  }
}

/** An error in what the user has typed, which the console finds by itself. */
export function mistake(message: string): ApiError {
  return new ApiError({ status: 400, code: 'mistake', message })
}

/** Reads the text of a field. A failure becomes a mistake that names the field. */
export function labelled<Result>(label: string, read: () => Result): Result {
  function fail(error: unknown): never {
    if (error instanceof ApiError) throw error
    const { message, cause } = error as Error
    throw mistake(cause instanceof SyntaxError ? `${label} is not JSON: ${cause.message}` : `${label}: ${message}`)
  }
  try {
    const result = read()
    return result instanceof Promise ? (result.catch(fail) as Result) : result
  } catch (error) {
    return fail(error)
  }
}

/** Longer than the server's own wait for a shard, so that its error arrives first. */
const requestMsMax = 15_000

export const session = {
  /** While true, nothing is sent: repeating a wrong password would lock the user out. */
  isRefused: false,
  onRefused: (): void => {},
  get user(): string | undefined {
    return sessionStorage.getItem('user') ?? undefined
  },
  async signIn(user: string, password: string): Promise<void> {
    const authorization = `Basic ${toBase64(utf8(`${user}:${password}`))}`
    await send('v1/cluster', { headers: { authorization } })
    if (user !== (this.user ?? 'default')) {
      if (!mayDiscardDrafts(`Sign in as ${user}`))
        throw mistake('Your unsaved text is kept. Sign in as before to save it.')
      discardDrafts()
      // The address may name a key of the former user.
      if (this.user !== undefined) location.replace('#/')
    }
    sessionStorage.setItem('user', user)
    sessionStorage.setItem('authorization', authorization)
    this.isRefused = false
  },
  signOut(): void {
    if (!mayDiscardDrafts('Sign out')) return
    discardDrafts()
    sessionStorage.clear()
    location.replace('#/')
    location.reload()
  },
}

/** By default a GET, or a POST of `body`. Paths are relative, so the console also works behind a proxy's prefix. */
export async function api<Reply>(
  path: string,
  body?: unknown,
  timeoutMs = requestMsMax,
  {
    method = body === undefined ? 'GET' : 'POST',
    headers = {},
  }: { method?: string; headers?: Record<string, string> } = {},
): Promise<Reply> {
  if (session.isRefused) throw new ApiError({ status: 401, code: 'http.unauthorized', message: 'Sign in to continue.' })
  const authorization = sessionStorage.getItem('authorization')
  try {
    const init = { method, body: JSON.stringify(body) }
    return await send(
      path,
      { ...init, headers: authorization === null ? headers : { ...headers, authorization } },
      timeoutMs,
    )
  } catch (error) {
    if ((error as ApiError).status === 401) {
      session.isRefused = true
      session.onRefused()
    }
    throw error
  }
}

async function send<Reply>(path: string, init: RequestInit, timeoutMs = requestMsMax): Promise<Reply> {
  let reply: Reply & { error?: ErrorBody }
  try {
    reply = await (await fetch(path, { ...init, signal: AbortSignal.timeout(timeoutMs) })).json()
  } catch {
    throw new ApiError({ status: 0, code: 'unreachable', message: `${location.host} does not answer.` })
  }
  if (reply.error !== undefined) throw new ApiError(reply.error)
  return reply
}
