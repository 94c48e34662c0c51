package storeconf

import (
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/awsconf"
)

// CheckAccess finds settings for AWS that a broker would refuse. It asks no service, and runs no
// program. It gives only advice, because the node starts in any case, and may have other variables
// than this process.
func CheckAccess(cfg *config.Broker) []config.Finding {
	if cfg == nil || !cfg.IsBroker || !cfg.RemoteLogStorageSystemEnable() {
		return nil
	}
	k := &keys{values: cfg.RemoteStoreKeys()}
	credentials, endpoint := k.credentials(k.text("storage.s3.region")), k.endpoint()
	if k.text("storage.backend.class") != s3Class || k.err != nil {
		return nil
	}
	var err error
	if chain, ok := credentials.(*awsconf.Chain); ok {
		_, err = chain.Choose()
	}
	if err == nil && endpoint == nil {
		_, _, err = objstore.ProfileEndpoint()
	}
	if err == nil {
		return nil
	}
	return []config.Finding{{
		Level: config.LevelAdvice,
		Text:  "With this command's user and variables, the node starts, but remote storage does not work: " + err.Error(),
		Fix:   "Correct that, or repeat the check with the node's user and variables. Add --remote to try the bucket.",
	}}
}
