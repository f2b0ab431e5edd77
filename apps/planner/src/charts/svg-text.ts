/** Helpers for svg.ts: escaping, numbers, elements, and the light and dark themes. */

/**
 * The colours of each theme. The series colours can be told apart with most kinds of colour blindness, and a test
 * checks that their contrast with the background is at least 3:1.
 */
export const colours = {
  light: {
    ground: '#ffffff',
    ink: '#1f2328',
    faint: '#59636e',
    grid: '#d8dee4',
    series: ['#0072b2', '#d55e00', '#008060', '#b2478c', '#7a5f00', '#2f81c7', '#5b4fc4', '#6b6b6b'],
  },
  dark: {
    ground: '#14171c',
    ink: '#e6edf3',
    faint: '#9aa4af',
    grid: '#333a43',
    series: ['#4db3ff', '#ff9a4d', '#3ddba7', '#f0a3cf', '#e0c04a', '#a0d8ff', '#b3a8ff', '#bbbbbb'],
  },
} as const

/** Dash patterns, which distinguish lines without colour. */
const dashes = ['none', '7 3', '2 3', '9 3 2 3', '4 2', '12 4', '1 2', '6 2 2 2 2 2']

const rules = ({ ground, ink, faint, grid, series }: (typeof colours)['light' | 'dark']): string =>
  [
    `.ground{fill:${ground}}`,
    `.ink{fill:${ink}}`,
    `.faint{fill:${faint}}`,
    // Outline value labels in the background colour, since they can overlap grid lines.
    `.small{stroke:${ground}}`,
    `.grid{stroke:${grid}}`,
    `.axis{stroke:${faint}}`,
    ...series.map((colour, index) => `.fill${index}{fill:${colour}}.line${index}{stroke:${colour}}`),
  ]
    .map((rule) => rule.replaceAll('.', '.orbit-chart .'))
    .join('')

export const styleSheet = [
  '<style>',
  '.orbit-chart text{font:12px system-ui,-apple-system,"Segoe UI",Roboto,"DejaVu Sans",sans-serif}',
  '.orbit-chart .title{font-size:16px;font-weight:600}',
  '.orbit-chart .small{font-size:11px;stroke-width:3;paint-order:stroke}',
  '.orbit-chart .end{text-anchor:end}.orbit-chart .middle{text-anchor:middle}',
  '.orbit-chart .curve{fill:none;stroke-width:2;stroke-linejoin:round;stroke-linecap:round}',
  ...dashes.map((dash, index) => `.orbit-chart .line${index}{stroke-dasharray:${dash}}`),
  rules(colours.light),
  `@media (prefers-color-scheme:dark){${rules(colours.dark)}}`,
  '</style>',
].join('')

/** Escapes text for XML content or attributes. Characters that XML forbids become U+FFFD. */
export function escapeXml(text: string): string {
  const named: Record<string, string> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;', "'": '&#39;' }
  return (
    text
      // biome-ignore lint/suspicious/noControlCharactersInRegex: this replaces control characters
      .replace(/[\u0000-\u0008\u000b\u000c\u000e-\u001f\ufffe\uffff]|\p{Cs}/gu, '\ufffd')
      .replace(/[&<>"']/g, (char) => named[char])
  )
}

/** Formats a coordinate, rounded to a tenth of a pixel. */
export const px = (value: number): string => String(Math.round(value * 10) / 10 || 0)

type Attributes = Readonly<Record<string, string | number>>

/** Builds an element. `content` must already be escaped. Numeric attributes are formatted with `px`. */
export function element(name: string, attributes: Attributes, content = ''): string {
  const written = Object.entries(attributes)
    .map(([key, value]) => ` ${key}="${typeof value === 'number' ? px(value) : escapeXml(value)}"`)
    .join('')
  return content === '' ? `<${name}${written}/>` : `<${name}${written}>${content}</${name}>`
}

export const text = (attributes: Attributes, content: string): string =>
  element('text', attributes, escapeXml(content) || ' ')

/** Estimates the width in pixels, since no font metrics are available. Wide characters count as one em. */
export function textWidth(content: string, size = 12): number {
  const ems = (char: string): number => {
    if (char.codePointAt(0)! >= 0x1100) return 1
    if (/[iljtfr.,:;'|! ]/.test(char)) return 0.36
    return /[mwMW%@]/.test(char) ? 0.95 : 0.63
  }
  return [...content].reduce((sum, char) => sum + ems(char), 0) * size
}

/** Truncates text to a width, adding an ellipsis. */
export function fitText(content: string, width: number, size = 12): string {
  if (textWidth(content, size) <= width) return content
  const chars = [...content]
  while (chars.length > 1 && textWidth(`${chars.join('')}…`, size) > width) chars.pop()
  return `${chars.join('')}…`
}
