// Package diskfault damages the segments of a simulated broker, and fills its disk. The models of
// tiered storage and of the standby share it. They decide which copy they can spare.
package diskfault
