/** The type of the bytes that the client returns. */

/**
 * Bytes that were read. They fit where a `Uint8Array<ArrayBuffer>` is needed, as in `new Response(bytes)`, and a variable
 * of this type accepts any `Uint8Array`. Before TypeScript 5.7 there is only one kind.
 */
export type ReadBytes = Uint8Array extends ReturnType<Uint8Array['slice']> ? Uint8Array : BytesInAnyBuffer
// biome-ignore lint/suspicious/noTsIgnore: The line is an error only before TypeScript 5.7, where it is unused.
/** @ts-ignore */ // biome-ignore lint/suspicious/noExplicitAny: No other type is assignable in both directions.
type BytesInAnyBuffer = Uint8Array<any>
