/** The version in package.json, for the library, which may be bundled without that file. A test compares the two. */
export const VERSION: string = '0.16.0';
