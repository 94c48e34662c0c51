package year

// clock is the time in nanoseconds since 1970. With the tag faketime, it is the runtime's own.
var clock int64
