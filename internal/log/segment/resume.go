package segment

import "github.com/highwater/highwater/internal/log/logfile"

// Anchor sets the position and the digest of p's last batch. ok is false if there is no such batch.
func (s *Segment) Anchor(p *logfile.ResumePoint) (ok bool, err error) {
	f, err := s.File.Use()
	if err != nil {
		return false, err
	}
	defer s.File.Release()
	last, ok, err := s.Locate(f, p.End-1, s.Size())
	if !ok || err != nil {
		return false, logfile.UnlessCorrupt(err)
	}
	p.Position = last.Pos
	p.Digest, ok, err = s.lastDigest(p)
	return ok, err
}

// Has reports whether p's last batch is still in its place in this segment.
func (s *Segment) Has(p *logfile.ResumePoint) (bool, error) {
	if p.Segment != s.Base || p.Position < 0 {
		return false, nil
	}
	digest, ok, err := s.lastDigest(p)
	return ok && digest == p.Digest, err
}

func (s *Segment) lastDigest(p *logfile.ResumePoint) (digest uint64, ok bool, err error) {
	f, err := s.File.Use()
	if err != nil {
		return 0, false, err
	}
	defer s.File.Release()
	scan := ScanHeaders(f, p.Position, s.Size())
	defer scan.Close()
	h, _, _, ok, err := scan.Next()
	if !ok || h.NextOffset() != p.End {
		return 0, false, logfile.UnlessCorrupt(err)
	}
	return h.Digest(), true, nil
}
