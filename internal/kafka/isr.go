package kafka

// SafeISR returns how many replicas must remain in sync if others leave the ISR before Kafka's
// timeouts. With fewer, the next failure or a false alarm would cost more than the wait does.
func SafeISR(minISR int) int { return max(minISR, 2) }
