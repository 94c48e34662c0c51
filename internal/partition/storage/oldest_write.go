package storage

// OldestWrite returns when the first segment was last written, in ms. The log has not been emptied
// since then.
func (h Health) OldestWrite() (int64, error) { return h.log.view.Load().segments[0].LastWritten() }
