// Package timeout limits the time of a call to a store, without counting the time that the call
// waits for Highwater's own limits. A healthy store must not get the blame for those.
//
// The caller uses Within. The code that waits calls Pause, and must make sure that its wait ends.
// The package starts no goroutines.
package timeout
