/** Issues certificates with OpenSSL, in the shape that Vault and step give them: an intermediate CA with a key id of its own. */
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { filesOf } from '../../src/cli/cert/files.ts';

export const hasOpenSsl: boolean = spawnSync('openssl', ['version']).status === 0;
if (!hasOpenSsl) {
  process.stderr.write('The tests with certificates of other issuers are skipped, because openssl is not installed.\n');
}

const EC_KEY = 'genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256';
const CA_EXTENSIONS = 'basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign';
const LEAF_EXTENSIONS = 'extendedKeyUsage=serverAuth,clientAuth\nsubjectAltName=IP:127.0.0.1';

export interface Request {
  /** Default: the role `user`, and the name of the file. */
  readonly subject?: string;
  /** The certificate whose key is used again. Default: a new key. */
  readonly keyOf?: string;
  readonly days?: number;
}

/** `ca.pem` in its directory holds only the intermediate CA. */
export class OpenSslIssuer {
  readonly directory: string;

  constructor(directory: string) {
    this.directory = directory;
    mkdirSync(directory);
    this.#run(`${EC_KEY} -out root-key.pem`);
    this.#run('req -x509 -key root-key.pem -subj /CN=root -days 400 -out root.pem');
    this.#run('genpkey -algorithm RSA -out ca-key.pem');
    this.#sign('ca', '/CN=cluster', 'root', 300, `${CA_EXTENSIONS}\nsubjectKeyIdentifier=0102030405060708`);
  }

  issue(name: string, { subject = `/OU=braid-role:user/CN=${name}`, keyOf, days = 90 }: Request = {}): string {
    if (keyOf === undefined) {
      this.#run(`${EC_KEY} -out ${name}-key.pem`);
    } else {
      copyFileSync(filesOf(this.directory, keyOf).key, filesOf(this.directory, name).key);
    }
    this.#sign(name, subject, 'ca', days, LEAF_EXTENSIONS);
    return filesOf(this.directory, name).cert;
  }

  /** Puts a certificate and its key in the place of another. */
  install(from: string, to: string): void {
    for (const part of ['key', 'cert'] as const) {
      const fresh = join(this.directory, 'fresh');
      copyFileSync(filesOf(this.directory, from)[part], fresh);
      renameSync(fresh, filesOf(this.directory, to)[part]);
    }
  }

  #sign(name: string, subject: string, issuer: string, days: number, extensions: string): void {
    writeFileSync(join(this.directory, 'extensions'), extensions);
    this.#run(`req -new -key ${name}-key.pem -subj ${subject} -out request`);
    this.#run(
      `x509 -req -in request -CA ${issuer}.pem -CAkey ${issuer}-key.pem -CAcreateserial -days ${days} -extfile extensions -out ${name}.pem`,
    );
  }

  #run(line: string): void {
    execFileSync('openssl', line.split(' '), { cwd: this.directory, stdio: 'pipe' });
  }
}
