package admin

import (
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// warnOfUnguarded names the broker configs that were stored, but guard nothing.
func (t *configsTool) warnOfUnguarded(added []client.Property) {
	for _, p := range added {
		if config.UnknownOwnKey(p.Key) {
			t.Env.Errorf("Warning: %s is unknown, and has no effect. Look up the key with highwater docs reference/config.", p.Key)
		}
		if p.Key != safeguard.ProtectedTopicsKey || t.admin.OnControllers { // they list no topics
			continue
		}
		topics, err := t.admin.TopicNames()
		if err != nil {
			t.Env.Errorf("Warning: the patterns were not compared with the topics: %v", err)
			continue
		}
		for _, pattern := range undelete.Unmatched(safeguard.Parse(p.Key, &p.Value).List, topics) {
			t.Env.Errorf("Warning: '%s' matches no topic that you can see. %s", pattern, undelete.UnmatchedAdvice)
		}
	}
}
