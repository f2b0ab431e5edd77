/** Colours: only on a terminal, and never where NO_COLOR is set (https://no-color.org) or the terminal is dumb. */

import { styleText } from 'node:util'

export interface Styles {
  bold(text: string): string
  dim(text: string): string
  accent(text: string): string
  good(text: string): string
  bad(text: string): string
}

/** Node's own check of the stream is skipped, because `stylesFor` has already decided whether to use colours. */
const styled = (format: Parameters<typeof styleText>[0]) => (text: string) =>
  styleText(format, text, { validateStream: false })

const colored: Styles = {
  bold: styled('bold'),
  dim: styled('dim'),
  accent: styled('cyan'),
  good: styled('green'),
  bad: styled('red'),
}

const same = (text: string): string => text
export const plain: Styles = { bold: same, dim: same, accent: same, good: same, bad: same }

export function stylesFor(isTerminal: boolean, env: Readonly<Record<string, string | undefined>>): Styles {
  const refused = (env.NO_COLOR ?? '') !== '' || env.TERM === 'dumb'
  return isTerminal && !refused ? colored : plain
}
