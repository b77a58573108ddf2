/** Creates one S3 object unless its key exists: with one request if it is small, and otherwise in parts. */
import { createHash, randomUUID } from 'node:crypto';
import { MIB } from '../base/units.ts';
import { ByteReader } from './byte-reader.ts';
import type { ObjectContent } from './object-store.ts';
import type { S3Connection } from './s3-connection.ts';
import { isDenial, S3Failure } from './s3-failure.ts';

/** Each part is held in memory, so that it can be sent again. S3's limit of 10,000 parts allows objects of 156 GiB. */
export const PART_BYTES: number = 16 * MIB;
/** The metadata field that identifies the upload which created an object. */
const UPLOAD_FIELD = 'braid-upload';

export interface S3Address {
  readonly Bucket: string;
  readonly Key: string;
}

interface NewObject extends S3Address {
  readonly Metadata: Record<string, string>;
}

type Condition = { readonly IfNoneMatch?: string };

const bodyOf = (bytes: Uint8Array): { readonly Body: Uint8Array; readonly ContentMD5: string } => ({
  Body: bytes,
  ContentMD5: createHash('md5').update(bytes).digest('base64'),
});

/**
 * Returns false if the key exists.
 * @param isConditional whether the server decides that. Otherwise the key is looked up first, which does not exclude a second writer.
 * @throws S3Failure, or the error of `content`
 */
export async function upload(
  connection: S3Connection,
  address: S3Address,
  content: ObjectContent,
  isConditional: boolean,
): Promise<boolean> {
  await using reader = new ByteReader(content);
  const { bytes, isLast } = await reader.take(PART_BYTES);
  if (!isConditional && (await metadataOf(connection, address)) !== undefined) {
    return false;
  }
  const id = randomUUID();
  const object: NewObject = { ...address, Metadata: { [UPLOAD_FIELD]: id } };
  const condition: Condition = isConditional ? { IfNoneMatch: '*' } : {};
  try {
    if (isLast) {
      const input = { ...object, ...condition, ...bodyOf(bytes) };
      await connection.send((s3, options) => s3.putObject(input, options), { uploadBytes: bytes.length });
    } else {
      await uploadParts(connection, object, condition, bytes, reader);
    }
    return true;
  } catch (error) {
    if (!(error instanceof S3Failure && (error.status === 412 || error.code === 'NoSuchUpload'))) {
      throw error;
    }
    // If the reply to a successful try was lost, the next try was refused because of this upload's own object.
    const metadata = await metadataOf(connection, address);
    if (metadata === undefined && error.status !== 412) {
      throw error;
    }
    return metadata?.[UPLOAD_FIELD] === id;
  }
}

async function uploadParts(
  connection: S3Connection,
  object: NewObject,
  condition: Condition,
  firstPart: Uint8Array,
  rest: ByteReader,
): Promise<void> {
  const { UploadId } = await connection.send((s3, options) => s3.createMultipartUpload(object, options));
  const target = { Bucket: object.Bucket, Key: object.Key, UploadId };
  try {
    const Parts: { readonly PartNumber: number; readonly ETag: string | undefined }[] = [];
    for (let bytes = firstPart; bytes.length > 0; { bytes } = await rest.take(PART_BYTES)) {
      const input = { ...target, PartNumber: Parts.length + 1, ...bodyOf(bytes) };
      const { ETag } = await connection.send((s3, options) => s3.uploadPart(input, options), {
        uploadBytes: bytes.length,
      });
      Parts.push({ PartNumber: input.PartNumber, ETag });
    }
    const input = { ...target, ...condition, MultipartUpload: { Parts } };
    // The server may need as long to join the parts as to receive one.
    await connection.send((s3, options) => s3.completeMultipartUpload(input, options), { uploadBytes: PART_BYTES });
  } catch (error) {
    // Abandoned parts are invisible, but are charged for.
    await connection.send((s3, options) => s3.abortMultipartUpload(target, options), { retryMs: 0 }).catch(() => {});
    throw error;
  }
}

/** Returns undefined if there is no such object. */
export async function metadataOf(
  connection: S3Connection,
  address: S3Address,
): Promise<Record<string, string> | undefined> {
  const head = (): Promise<Record<string, string> | undefined> =>
    connection
      .send((s3, options) => s3.headObject(address, options))
      .then(
        ({ Metadata = {} }) => Metadata,
        (failure: S3Failure) => (failure.status === 404 ? undefined : Promise.reject(failure)),
      );
  try {
    return await head();
  } catch (error) {
    if (!isDenial(error)) {
      throw error;
    }
    // The reply to HEAD has no body, and thus no reason. A listing fails with the reason, unless the credentials were renewed.
    const input = { Bucket: address.Bucket, Prefix: address.Key, MaxKeys: 1 };
    await connection.send((s3, options) => s3.listObjectsV2(input, options));
    return head();
  }
}
