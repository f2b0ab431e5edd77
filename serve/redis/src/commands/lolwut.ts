/** LOLWUT: a drawing, and the version. */

import type { Call, CommandSpec } from '../core/command.ts'
import { numberAt } from '../core/read-arguments.ts'

export const lolwutCommands: readonly CommandSpec[] = [
  {
    name: 'lolwut',
    arity: -1,
    flags: ['readonly', 'fast'],
    group: 'server',
    categories: [],
    since: '5.0.0',
    complexity: 'O(1)',
    summary: 'Draws an orbit and shows the version.',
    syntax: '[VERSION version]',
    difference: 'The VERSION option does not change the drawing.',
    run: lolwut,
  },
]

const width = 48
const height = 14

function lolwut(call: Call): void {
  const { arguments: args, reply, server } = call
  if (args.count > 2 && args.is(1, 'VERSION')) numberAt(call, 2)
  const rows = Array.from({ length: height }, (_, y) =>
    Array.from({ length: width }, (_, x) => cellAt(x, y))
      .join('')
      .trimEnd(),
  )
  reply.verbatim(`${rows.join('\n')}\n\nOrbitKV ver. ${server.info().version}\n`)
}

/** Returns one character of the drawing: a planet, and a moon on an ellipse around it. */
function cellAt(x: number, y: number): string {
  const [dx, dy] = [(x - width / 2) / (width / 2 - 1), (y - height / 2) / (height / 2 - 1)]
  if (dx * dx + dy * dy < 0.06) return '@'
  if (Math.hypot(dx - 0.68, dy + 0.7) < 0.1) return 'o'
  return Math.abs(dx * dx + dy * dy - 0.95) < 0.07 ? '.' : ' '
}
