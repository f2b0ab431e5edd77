/**
 * Parses server-sent events, in time proportional to the text however it is divided. Unlike in `EventSource`, an event has
 * only the id that was sent with it, because an id marks a place at which a watch can resume.
 */

import type { StreamEvent } from './channel.ts'

/** Returns a function that takes the next piece of a stream's text, and returns the events that this piece completes. */
export function eventParser(): (text: string) => StreamEvent[] {
  let unfinishedLine = ''
  let isAfterReturn = false
  let event: string | undefined
  let id: string | undefined
  const data: string[] = []
  return (text) => {
    const events: StreamEvent[] = []
    // A piece may end between the two characters of a line break.
    const lines = text.slice(isAfterReturn && text[0] === '\n' ? 1 : 0).split(/\r\n?|\n/)
    if (text !== '') isAfterReturn = text.endsWith('\r')
    lines[0] = unfinishedLine + lines[0]
    unfinishedLine = lines.pop() as string
    for (const line of lines) {
      const [label = '', field] = /^(data|event|id)(?:: ?|$)/.exec(line) ?? []
      const value = line.slice(label.length)
      if (field === 'data') data.push(value)
      else if (field === 'event') event = value || undefined
      else if (field === 'id' && !value.includes('\0')) id = value
      else if (line === '') {
        if (data.length > 0) events.push({ id, event, data: data.splice(0).join('\n') })
        id = event = undefined
      }
    }
    return events
  }
}
