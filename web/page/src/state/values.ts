// The value of every field is a text. These are the encodings of pairs and of bytes.

export type Pair = [name: string, value: string];

export const pairsOf = (value: string) => JSON.parse(value || "[]") as Pair[];

/** Returns a character for each byte, because a secret may be a file that is not text. */
export const contentOf = (bytes: Uint8Array = new Uint8Array()) =>
  Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

export const bytesOf = (content: string) => Uint8Array.from(content, (letter) => letter.charCodeAt(0));
