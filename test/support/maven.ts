/** Java libraries for tests. Maven fetches them once, and they stay in its own cache. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';

const CACHE = join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'braid-tests');
const FETCH_MS = 300_000;

export interface JavaLibraries {
  /** Names the cached class path, so it must change with the versions. */
  readonly id: string;
  /** `group:name:version` */
  readonly artifacts: readonly string[];
}

const classpathFile = ({ id }: JavaLibraries): string => join(CACHE, id, 'classpath');

/** Call {@link canRunJava} first. */
export const classpathOf = (libraries: JavaLibraries): string => readFileSync(classpathFile(libraries), 'utf8');

function coordinates(artifact: string): string {
  const [group, name, version] = artifact.split(':');
  return `<groupId>${group}</groupId><artifactId>${name}</artifactId><version>${version}</version>`;
}

function fetchLibraries(libraries: JavaLibraries): boolean {
  if (existsSync(classpathFile(libraries)) && classpathOf(libraries).split(delimiter).every(existsSync)) {
    return true;
  }
  mkdirSync(join(CACHE, libraries.id), { recursive: true });
  const project = mkdtempSync(join(CACHE, libraries.id, 'fetch-'));
  const needs = libraries.artifacts.map((artifact) => `<dependency>${coordinates(artifact)}</dependency>`).join('');
  writeFileSync(
    join(project, 'pom.xml'),
    `<project><modelVersion>4.0.0</modelVersion>${coordinates('braid:tests:0')}<dependencies>${needs}</dependencies></project>`,
  );
  const { status } = spawnSync('mvn', ['--batch-mode', 'dependency:build-classpath', '-Dmdep.outputFile=found'], {
    cwd: project,
    stdio: 'ignore',
    timeout: FETCH_MS,
  });
  if (status === 0) {
    renameSync(join(project, 'found'), classpathFile(libraries));
  }
  rmSync(project, { recursive: true });
  return status === 0;
}

/** False, with a notice that names `subject`, if Java 25 or the libraries are not available. */
export function canRunJava(subject: string, libraries: JavaLibraries): boolean {
  const { stderr } = spawnSync('java', ['-version'], { encoding: 'utf8' });
  const hasJava = Number(/version "(\d+)/.exec(stderr ?? '')?.[1]) >= 25;
  if (hasJava && fetchLibraries(libraries)) {
    return true;
  }
  process.stderr.write(
    `${subject} is not tested: ${hasJava ? 'Maven is missing or cannot fetch its libraries' : 'there is no Java 25 or newer'}\n`,
  );
  return false;
}
