/** Each user's assistant: it streams the answer of a model, and stores the exchange once the answer is complete. */

import { defineActor, type KeyReader } from 'orbitkv/actors'
import * as v from 'valibot'
import { verify } from './login.ts'

export interface Exchange {
  readonly question: string
  readonly answer: string
}

const modelUrl = process.env.MODEL_URL ?? 'http://127.0.0.1:3001'

const recent = (keys: KeyReader): Exchange[] =>
  keys
    .list<Exchange>({ reverse: true, limit: 20 })
    .map(({ value }) => value)
    .reverse()

export const Assistant = defineActor({
  name: 'assistant',
  state: () => ({ exchanges: 0 }),
  types: {} as { output: string },
  timeout: 120_000,
  // The history can be read while an answer is being written.
  reentrant: ['ask'],
  inputs: { ask: [v.pipe(v.string(), v.minLength(1), v.maxLength(2000))] },
  authenticate: ({ id, credentials }) => verify(credentials).name === id,
  methods: {
    async ask(ctx, question: string): Promise<string> {
      const body = JSON.stringify({ history: recent(ctx.keys), question })
      async function generate(): Promise<string> {
        // The signal ends the request if the caller cancels, or the actor moves to another node.
        const response = await fetch(modelUrl, { method: 'POST', body, signal: ctx.signal })
        if (!response.ok) throw new Error(`the model replied with status ${response.status}`)
        let answer = ''
        for await (const words of response.body!.pipeThrough(new TextDecoderStream())) {
          ctx.stream(words)
          answer += words
        }
        return answer
      }
      const answer = await ctx.wait(generate())
      ctx.keys.set(String(++ctx.state.exchanges).padStart(12, '0'), { question, answer })
      return answer
    },
    history: (ctx): Exchange[] => recent(ctx.keys),
  },
})
