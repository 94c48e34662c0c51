package segment

// KnownTimestamp is like MaxTimestamp, but it neither reads the disk nor waits for a writer.
func (s *Segment) KnownTimestamp() (_ int64, known bool) {
	if t := s.newest.Load(); t > 0 && s.closedAndIntact() {
		return t, true
	}
	if (s == s.owner.Active() && !s.checked.Load()) || !s.mu.TryLock() {
		return 0, false
	}
	defer s.mu.Unlock()
	if s.idx == nil || s.idx.timesUnchecked != 0 {
		return 0, false
	}
	return s.idx.maxTimestamp, true
}
