package balance

// Traffic returns the bytes a second that a replica receives and sends.
func Traffic(in, out int64, replicas int, leads bool) int64 {
	if !leads {
		return in
	}
	return in*int64(replicas) + out
}
