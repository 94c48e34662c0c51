package tool

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/metadata"
)

// ParseFeatureLevel parses a setting such as "group.version=1".
func ParseFeatureLevel(s string) (metadata.FeatureSetting, error) {
	name, level, ok := strings.Cut(s, "=")
	if !ok {
		return metadata.FeatureSetting{}, &client.JavaError{Class: "java.lang.RuntimeException",
			Text: fmt.Sprintf("Can't parse feature=level string %s: equals sign not found.", s)}
	}
	l, err := strconv.ParseInt(level, 10, 16)
	if err != nil {
		return metadata.FeatureSetting{}, &client.JavaError{Class: "java.lang.RuntimeException",
			Text: fmt.Sprintf("Can't parse feature=level string %s: unable to parse %s as a short.", s, level)}
	}
	return metadata.FeatureSetting{Name: strings.TrimSpace(name), Level: int16(l)}, nil
}

// ParseVersion returns the metadata.version for a release name.
func ParseVersion(name string, unstable bool) (metadata.Version, error) {
	v, ok := metadata.VersionFromName(name)
	if ok && (unstable || v <= metadata.LatestProductionVersion) {
		return v, nil
	}
	var names []string
	for _, v := range metadata.Versions() {
		if unstable || v <= metadata.LatestProductionVersion {
			names = append(names, v.String())
		}
	}
	return 0, Tersef("Unknown metadata.version '%s'. Supported metadata.version are: %s", name, strings.Join(names, ", "))
}

// PrintVersionMapping implements version-mapping, which kafka-storage and kafka-features share.
func PrintVersionMapping(e *Env, n *Namespace) error {
	v := metadata.LatestProductionVersion
	name := v.String()
	if r := n.Get("release-version"); r != "" {
		// Print the release as it was typed. It stands for its latest version.
		name = r
		var err error
		if v, err = ParseVersion(r, true); err != nil {
			return err
		}
	}
	e.Printf("metadata.version=%d (%s)\n", v, name)
	for _, name := range metadata.FeatureNames() {
		e.Printf("%s=%d\n", name, metadata.DefaultLevel(name, v))
	}
	return nil
}
