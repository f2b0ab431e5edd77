/** A text area that shows a yjs text, and reports the user's edits as yjs updates. */

import { useEffect, useRef } from 'react'
import * as Y from 'yjs'

export function Editor({ text, onUpdate }: { text: Y.Text; onUpdate: (update: Uint8Array) => void }) {
  const area = useRef<HTMLTextAreaElement>(null)
  useEffect(() => {
    /** Replaces only what has changed, so that the caret keeps its place. */
    function show(): void {
      const { start, end, inserted } = difference(area.current!.value, text.toString())
      area.current!.setRangeText(inserted, start, end, 'preserve')
    }
    show()
    text.observe(show)
    return () => text.unobserve(show)
  }, [text])

  function edit(value: string): void {
    const { start, end, inserted } = difference(text.toString(), value)
    if (start === end && inserted === '') return
    text.doc!.once('update', onUpdate)
    Y.transact(text.doc!, () => {
      text.delete(start, end - start)
      text.insert(start, inserted)
    })
  }
  return <textarea ref={area} aria-label="Document" onInput={({ currentTarget }) => edit(currentTarget.value)} />
}

/** Finds the range of `before` that `inserted` must replace. It compares code points, so it splits no emoji. */
function difference(before: string, after: string): { start: number; end: number; inserted: string } {
  const [old, next] = [[...before], [...after]]
  const shorter = Math.min(old.length, next.length)
  let [head, tail] = [0, 0]
  while (head < shorter && old[head] === next[head]) head++
  while (head + tail < shorter && old.at(-1 - tail) === next.at(-1 - tail)) tail++
  const offset = (count: number): number => old.slice(0, count).join('').length
  return {
    start: offset(head),
    end: offset(old.length - tail),
    inserted: next.slice(head, next.length - tail).join(''),
  }
}
