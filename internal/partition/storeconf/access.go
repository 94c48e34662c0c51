package storeconf

import (
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/vfs/awsconf"
	"github.com/highwater/highwater/internal/vfs/objstore"
)

// CheckAccess finds where AWS's variables and profiles lead a broker elsewhere than they led
// releases up to 0.5.0. It asks no service, and runs no program. It gives only advice, because the
// node starts in any case, and may have other variables than this process.
func CheckAccess(cfg *config.Broker) (out []config.Finding) {
	if cfg == nil || !cfg.IsBroker || !cfg.RemoteLogStorageSystemEnable() {
		return nil
	}
	k := &keys{values: cfg.RemoteStoreKeys()}
	credentials, endpoint := k.credentials(k.text("storage.s3.region")), k.endpoint()
	if k.text("storage.backend.class") != s3Class || k.err != nil {
		return nil
	}
	say := func(text, fix string) {
		out = append(out, config.Finding{Level: config.LevelAdvice, Text: text, Fix: fix})
	}
	unusable := func(err error) []config.Finding {
		say("With this command's user and variables, the node starts, but remote storage does not work: "+err.Error(),
			"Correct that before you upgrade. Releases up to 0.5.0 passed over such settings, and went on to the machine's role or to AWS's server.")
		return out
	}
	if chain, ok := credentials.(*awsconf.Chain); ok {
		if id, err := chain.Choose(); err != nil {
			return unusable(err)
		} else if id.IsNew {
			say("Remote storage gets its credentials from "+id.Origin+". Releases up to 0.5.0 may have used another identity, or another server for STS.",
				"Before you upgrade, run this command with --remote, to see that these credentials work.")
		}
	}
	if endpoint != nil {
		return out
	}
	if ignored := awsconf.IgnoredEndpoint("s3"); ignored.URL != "" {
		say("Remote storage uses AWS, because AWS_IGNORE_CONFIGURED_ENDPOINT_URLS turns "+ignored.Origin+" off. Releases up to 0.5.0 used that server.",
			"Name the server that has the segments in "+cfg.RemoteLogStorageManagerImplPrefix()+endpointKey+".")
	}
	if u, origin, err := objstore.ProfileEndpoint(); err != nil {
		return unusable(err)
	} else if u != nil {
		say("Remote storage uses the server "+u.String()+", from "+origin+". Releases up to 0.5.0 ignored that, and used AWS.",
			"Name the server that has the segments in "+cfg.RemoteLogStorageManagerImplPrefix()+endpointKey+".")
	}
	return out
}
