// Package wire encodes and decodes Produce and Fetch, the two APIs that carry records. Records are
// never copied: a decoded message refers to its input bytes, and a response refers to file ranges.
// All other APIs use kmsg, through package schema.
//
// Messages are pooled and keep their memory, so a warm connection doesn't allocate. Before the
// decoder allocates memory for a length in a message, it checks that the remaining bytes can hold
// that much.
//
// Start reading at Produce and FetchRequest. Decoder reads the primitive types.
package wire
