// Package hints decides how the surviving brokers hurry clients away from a silent broker.
//
// A client with default settings waits on its dead connection for 30 to 60 s. It can't be reached
// there, but most clients also talk to a survivor. That one can give two hints:
//
//   - An alias names a survivor's address for the silent broker's id, in the endpoints of KIP-951.
//     The client thinks that the broker has moved, so it closes the dead connection and retries.
//   - A refresh fails one fetch with an error that makes a consumer ask for metadata.
//
// The active controller writes a Note to the metadata log. Each broker reads it as a Verdict, and
// keeps a Connection for each client of a known Library. Start reading at Connection.
// README.md has the reasons.
package hints
