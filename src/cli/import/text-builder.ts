/** Joins very many short pieces of text. With `+=`, each piece would take dozens of bytes until the text is read. */

const PIECES_MAX = 4096;

export class TextBuilder {
  #text = '';
  #pieces: string[] = [];

  add(piece: string): void {
    if (this.#pieces.push(piece) >= PIECES_MAX) {
      this.#text += this.#pieces.join('');
      this.#pieces = [];
    }
  }

  toString(): string {
    return this.#text + this.#pieces.join('');
  }
}
