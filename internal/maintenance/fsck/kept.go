package fsck

import "github.com/highwater/highwater/internal/log/logfile"

// checkKept reports whether a -delete directory has a kept log, and adds the finding for it.
func (p *partition) checkKept() bool {
	const kafka = "removes it in the background after startup."
	b, err := p.fs.ReadFile(p.name(logfile.KeptFile), logfile.MaxKeptSize)
	if logfile.IsNotExist(err) {
		return false
	}
	if k, ok := logfile.DecodeKept(b); ok {
		p.findings.add(Note, p.path, "delete-dir", kafka, "the log of a deleted topic, with start offset %d and end offset %d", k.Start, k.End).
			Highwater = "keeps it for highwater undelete, as long as the cluster keeps the topic."
	} else {
		p.findings.add(Warning, p.path, "delete-dir", kafka, "the log of a deleted topic, whose %s can't be read", logfile.KeptFile).
			Highwater = "neither uses nor removes it."
	}
	return true
}
