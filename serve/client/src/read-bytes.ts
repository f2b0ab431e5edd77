/** The type of the bytes that the client returns. */

/**
 * Bytes that were read. They fit where a `Uint8Array<ArrayBuffer>` is needed, as in `new Response(bytes)`, and a variable
 * of this type accepts any `Uint8Array`. Before TypeScript 5.7 there is only one kind.
 */
export type ReadBytes = Uint8Array extends ReturnType<Uint8Array['slice']> ? Uint8Array : BytesInAnyBuffer

// biome-ignore-start lint/suspicious: Only `any` is assignable in both directions. Old compilers reject the unused line.
/** @ts-ignore */
export type BytesInAnyBuffer = Uint8Array<any>
// biome-ignore-end lint/suspicious: See above.
