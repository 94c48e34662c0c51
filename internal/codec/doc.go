// Package codec compresses and decompresses the records of a batch with gzip, snappy, lz4 or zstd.
// It writes the same framings as Kafka's clients and accepts the same input as Kafka's broker.
//
// Compress and Decompress work on entire buffers and append to the caller's slice. Reader
// decompresses a buffer piece by piece so that records can be validated without holding all of them
// in memory. A decompression bomb costs at most the output that the caller requests because nothing
// is allocated based on a size that a header merely claims, except for a window. memory.go bounds
// those for the whole process. Writer compresses piece by piece. Encoders and decoders are pooled.
// Everything except an individual Reader or Writer is safe for concurrent use. The package starts
// no goroutines.
//
// Errors caused by compressed data wrap ErrCorrupt. If the output exceeds the caller's limit, the
// error is ErrTooLarge, and ErrWindow if the window does. Start reading at codec.go. Each format
// has its own file.
package codec
