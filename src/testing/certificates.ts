/** The CA of a test cluster and the certificates that it has issued, as files in one directory. */
import { existsSync } from 'node:fs';
import { createCertificate, readIdentity } from '../cli/cert/directory.ts';
import { checkName, filesOf } from '../cli/cert/files.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';

/** The servers and the administrator share this certificate. */
const ADMIN_NAME = 'test-cluster';
const VALIDITY = { validMs: 365 * 86_400_000, replaces: false } as const;

/** The paths of PEM files, for the option `tls` of `connect`. */
export interface TestTlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export class TestCertificates {
  readonly admin: TestTlsFiles;
  readonly #directory: string;
  readonly #users = new Set<string>();

  /** Creates the CA and the certificate of the servers. */
  constructor(directory: string) {
    this.#directory = directory;
    createCertificate(directory, { name: ADMIN_NAME, role: 'admin', hosts: ['127.0.0.1'] }, VALIDITY);
    this.admin = filesOf(directory, ADMIN_NAME);
  }

  /** Issues the certificate of a user unless it has one, and returns its fingerprint. */
  issue(name: string): string {
    checkName(name);
    const { cert } = filesOf(this.#directory, name);
    if (!this.#users.has(name)) {
      if (existsSync(cert)) {
        throw new InvalidArgumentError(`the name ${name} is already in use in the test cluster`, {
          hint: 'choose another name for the user',
        });
      }
      createCertificate(this.#directory, { name, role: 'user', hosts: [] }, VALIDITY);
      this.#users.add(name);
    }
    return readIdentity(cert).fingerprint;
  }

  ofUser(name: string): TestTlsFiles {
    if (!this.#users.has(name)) {
      throw new InvalidArgumentError(`the test cluster has no user ${name}`, {
        hint: 'list it in the option users of startCluster, or call setUser',
      });
    }
    return filesOf(this.#directory, name);
  }
}
