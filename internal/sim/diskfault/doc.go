// Package diskfault reads and damages the segment files of a simulated broker. Its callers decide
// which copy they can spare.
package diskfault
