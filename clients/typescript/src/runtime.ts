/** Rejects an older Node.js on import, because npm only warns about `engines`. */

if (parseInt(process.versions.node) < 26) {
  throw new Error(`coord-sdk needs Node.js 26 or newer, but this is ${process.versions.node}: upgrade Node.js`);
}
