/** Sums over the fields of records. */

/** Sums one field over all items. */
export function total<Name extends string>(items: readonly Readonly<Record<Name, number>>[], name: Name): number {
  return items.reduce((sum, item) => sum + item[name], 0)
}
