package config

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The plug-ins that come with Strimzi's image.
const (
	secretProvider    = "io.strimzi.kafka.KubernetesSecretConfigProvider"
	configMapProvider = "io.strimzi.kafka.KubernetesConfigMapConfigProvider"
	strimziQuotas     = "io.strimzi.kafka.quotas.StaticQuotaCallback"
)

const insteadOfStrimziQuotas = "Strimzi's quota plug-in is not supported. Set spec.kafka.quotas.type to kafka, with limits for each user instead of shared ones. " +
	"For its limit on free space, set highwater.log.dir.reserve.bytes, which stops only the producers of that directory." + stayOnKafka

var objectPath = regexp.MustCompile(`^(?:([a-z0-9][a-z0-9.-]*)/)?([a-z0-9][a-z0-9.-]*)$`)

// kubernetesProvider returns the provider n for objects of a kind, Secret or ConfigMap. The path
// is [NAMESPACE/]NAME. The key is a glob, and the values that it matches are joined.
//
// It reads each object once, so that a key and its certificate are of the same version.
func (p *Properties) kubernetesProvider(n, kind string, from Providers) provider {
	separator, ok := p.values["config.providers."+n+".param.separator"]
	if !ok {
		separator = "\n"
	}
	objects, failed := make(map[string]map[string]string), make(map[string]error)
	return func(object, glob string) (string, bool, error) {
		m := objectPath.FindStringSubmatch(object)
		if m == nil {
			return "", false, configError("config.providers", "Invalid path %q of a %s: use NAMESPACE/NAME or NAME", object, kind)
		}
		if from.Kubernetes == nil {
			return "", false, nil
		}
		if _, read := objects[object]; !read {
			objects[object], failed[object] = from.Kubernetes(kind, m[1], m[2])
		}
		if err := failed[object]; err != nil {
			return "", false, configError("config.providers", "Could not read the %s %s%s%v", kind, object, fromKubernetes, err)
		}
		values := MatchingValues(objects[object], glob)
		if len(values) == 0 {
			// Strimzi's provider returns "". That would be an empty password, or no trust store.
			return "", false, configError("config.providers", "Could not read the %s %s%sno key matches %s", kind, object, fromKubernetes, glob)
		}
		return strings.Join(values, separator), true, nil
	}
}

// fromKubernetes is a part of the errors about an object.
const fromKubernetes = " from Kubernetes: "

// MatchingValues returns the values whose keys match a glob of Java's, sorted by key. A malformed
// glob matches nothing.
func MatchingValues(data map[string]string, glob string) (values []string) {
	for _, key := range slices.Sorted(maps.Keys(data)) {
		if ok, _ := path.Match(strings.ReplaceAll(glob, "[!", "[^"), key); ok {
			values = append(values, data[key])
		}
	}
	return values
}
