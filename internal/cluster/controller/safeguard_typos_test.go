package controller

import "testing"

func TestSafeguardTypos(t *testing.T) {
	k := twoSites(t)
	k.setSafeguard("highwater.min.insync.rack", "2", "Did you mean highwater.min.insync.racks?")
	k.setSafeguard("highwater.delete.topic.retention.ms", "2", "Did you mean highwater.deleted.topics.retention.ms?")
	k.setSafeguard("a.plugins.key", "2", "")
}
