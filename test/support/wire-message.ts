/** Builds a protobuf message of a generated type. The fields that are not given have their default values. */
export function wireMessage<T>(type: { decode(input: Uint8Array): T }, fields: Partial<NoInfer<T>> = {}): T {
  return { ...type.decode(new Uint8Array(0)), ...fields };
}
