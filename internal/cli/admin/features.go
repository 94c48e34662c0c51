package admin

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// How a feature's level may change, in the protocol's numbers.
const (
	upgradeFeature         = 1
	safeFeatureDowngrade   = 2
	unsafeFeatureDowngrade = 3
)

// RunFeatures implements kafka-features: describe, upgrade, downgrade, disable, version-mapping,
// feature-dependencies.
func RunFeatures(e *tool.Env) int {
	p := featuresParser()
	n, err := p.Parse(e, e.Args)
	if err == nil {
		err = featuresCommand(e, p, n)
	}
	var a *tool.ArgError
	switch {
	case err == nil, errors.Is(err, tool.ErrHelp):
		return 0
	case errors.As(err, new(tool.Exit)):
	case errors.As(err, &a):
		fmt.Fprintf(e.Stderr, "Command line error: %s. Type --help for help.", a.Text)
	default:
		e.Errorf("%s", err.Error())
	}
	return 1
}

func featuresParser() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "kafka-features", Description: "Shows and changes the cluster's finalized features."}
	p.Group(false,
		tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "BOOTSTRAP_SERVER", Help: "The brokers to connect to."},
		tool.Arg{Names: []string{"--bootstrap-controller"}, Meta: "BOOTSTRAP_CONTROLLER", Help: "The controllers to connect to."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "COMMAND_CONFIG", Help: "A file with properties for the AdminClient."})
	describe := p.Sub("describe", "Show the features that a node supports and their finalized levels.").Is(tool.Lists)
	describe.Add(tool.Arg{Names: []string{"--node-id"}, Meta: "NODE_ID", Type: "Integer", Help: "The node to query; the default is any node."})
	change := func(name, help string, unsafe bool) {
		s := p.Sub(name, help)
		s.Add(tool.Arg{Names: []string{"--metadata"}, Meta: "METADATA", Help: "(DEPRECATED) the metadata.version to " + name + " to, such as 4.0-IV3; use --release-version or --feature."})
		s.Add(tool.Arg{Names: []string{"--release-version"}, Meta: "RELEASE_VERSION", Help: "The release, such as 4.0, that determines the levels of all features."})
		s.Add(tool.Arg{Names: []string{"--feature"}, Meta: "FEATURE", Repeat: true, Help: "The level of a feature, as feature=level. Can be repeated."})
		if unsafe {
			s.Add(tool.Arg{Names: []string{"--unsafe"}, Help: "Change it even if this may lose metadata."})
		}
		s.Add(tool.Arg{Names: []string{"--dry-run"}, Help: "Only check whether the change is possible."})
	}
	change("upgrade", "Raise levels of features.", false)
	change("downgrade", "Lower levels of features.", true)
	disable := p.Sub("disable", "Lower features to level 0.")
	disable.Add(tool.Arg{Names: []string{"--feature"}, Meta: "FEATURE", Repeat: true, Help: "The feature to disable. Can be repeated."})
	disable.Add(tool.Arg{Names: []string{"--unsafe"}, Help: "Disable it even if this may lose metadata."})
	disable.Add(tool.Arg{Names: []string{"--dry-run"}, Help: "Only check whether the change is possible."})
	mapping := p.Sub("version-mapping", "Show the feature levels of a release.").Is(tool.Elsewhere)
	mapping.Add(tool.Arg{Names: []string{"--release-version"}, Meta: "RELEASE_VERSION", Help: fmt.Sprintf("The release; the default is %s.", metadata.LatestProductionVersion)})
	dependencies := p.Sub("feature-dependencies", "Show which features a feature level depends on.").Is(tool.Elsewhere)
	dependencies.Add(tool.Arg{Names: []string{"--feature"}, Meta: "FEATURE", Repeat: true, Required: true, Help: "The level of a feature, as feature=level. Can be repeated."})
	return p
}

func featuresCommand(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) error {
	switch n.Command { // these commands don't need a connection
	case "version-mapping":
		return tool.PrintVersionMapping(e, n)
	case "feature-dependencies":
		return featureDependencies(e, n)
	}
	if !n.Has("bootstrap-server") && !n.Has("bootstrap-controller") {
		return &tool.ArgError{Parser: p, Text: "You must specify either --bootstrap-controller or --bootstrap-server."}
	}
	a, err := tool.AdminOf(e, n.Get("command-config"), n.Get("bootstrap-server"), n.Get("bootstrap-controller"))
	if err != nil {
		return err
	}
	defer a.Close()
	switch n.Command {
	case "describe":
		return describeFeatures(e, a, n)
	case "upgrade":
		return changeFeatures(e, a, n, "upgrade", upgradeFeature)
	case "downgrade":
		return changeFeatures(e, a, n, "downgrade", downgradeKind(n))
	case "disable":
		var updates []metadata.FeatureSetting
		for _, f := range n.All("feature") {
			if slices.ContainsFunc(updates, func(u metadata.FeatureSetting) bool { return u.Name == f }) {
				return tool.Tersef("Feature %s was specified more than once.", f)
			}
			updates = append(updates, metadata.FeatureSetting{Name: f})
		}
		return updateFeatures(e, a, "disable", updates, downgradeKind(n), n.Has("dry-run"))
	}
	return nil
}

func downgradeKind(n *tool.Namespace) int8 {
	if n.Has("unsafe") {
		return unsafeFeatureDowngrade
	}
	return safeFeatureDowngrade
}

// featureText formats a feature's level. For metadata.version, that is the name of the version.
func featureText(feature string, level int16) string {
	if feature != metadata.MetadataVersionFeature {
		return strconv.Itoa(int(level))
	}
	if v := metadata.Version(level); v.Known() {
		return v.String()
	}
	return fmt.Sprintf("UNKNOWN [%d]", level)
}

func describeFeatures(e *tool.Env, a *client.Admin, n *tool.Namespace) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", kafka.Release
	node := int32(-1)
	if n.Has("node-id") {
		node = int32(n.Int64("node-id"))
	}
	r, err := a.Broker("describeFeatures", node, a.Timeout, req)
	if err != nil {
		return client.ExecutionError(err)
	}
	resp := r.(*kmsg.ApiVersionsResponse)
	if err := client.CodeError(resp.ErrorCode, nil); err != nil {
		return client.ExecutionError(err)
	}
	finalized := make(map[string]int16)
	for _, f := range resp.FinalizedFeatures {
		finalized[f.Name] = f.MaxVersionLevel
	}
	epoch := "-"
	if resp.FinalizedFeaturesEpoch >= 0 {
		epoch = strconv.FormatInt(resp.FinalizedFeaturesEpoch, 10)
	}
	sort.Slice(resp.SupportedFeatures, func(i, j int) bool { return resp.SupportedFeatures[i].Name < resp.SupportedFeatures[j].Name })
	for _, f := range resp.SupportedFeatures {
		e.Printf("Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  FinalizedVersionLevel: %-15s  Epoch: %s\n",
			f.Name, featureText(f.Name, f.MinVersion), featureText(f.Name, f.MaxVersion), featureText(f.Name, finalized[f.Name]), epoch)
	}
	return nil
}

func changeFeatures(e *tool.Env, a *client.Admin, n *tool.Namespace, verb string, kind int8) error {
	var updates []metadata.FeatureSetting
	if n.Has("release-version") {
		if n.Has("metadata") || n.Has("feature") {
			return tool.Terse("Can not specify `release-version` with other feature flags.")
		}
		v, err := tool.ParseVersion(n.Get("release-version"), true)
		if err != nil {
			return err
		}
		updates = append(updates, metadata.FeatureSetting{Name: metadata.MetadataVersionFeature, Level: int16(v)})
		for _, name := range metadata.FeatureNames() {
			updates = append(updates, metadata.FeatureSetting{Name: name, Level: metadata.DefaultLevel(name, v)})
		}
	}
	if n.Has("metadata") {
		e.Warnf(" `metadata` flag is deprecated and may be removed in a future release.\n")
		v, err := tool.ParseVersion(n.Get("metadata"), true)
		if err != nil {
			return err
		}
		updates = append(updates, metadata.FeatureSetting{Name: metadata.MetadataVersionFeature, Level: int16(v)})
	}
	for _, s := range n.All("feature") {
		f, err := tool.ParseFeatureLevel(s)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(updates, func(u metadata.FeatureSetting) bool { return u.Name == f.Name }) {
			return tool.Tersef("Feature %s was specified more than once.", f.Name)
		}
		updates = append(updates, f)
	}
	return updateFeatures(e, a, verb, updates, kind, n.Has("dry-run"))
}

func updateFeatures(e *tool.Env, a *client.Admin, verb string, updates []metadata.FeatureSetting, kind int8, dryRun bool) error {
	if len(updates) == 0 {
		return tool.Tersef("You must specify at least one feature to %s", verb)
	}
	sort.Slice(updates, func(i, j int) bool { return updates[i].Name < updates[j].Name })
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.TimeoutMillis = duration.WireMillis(a.Timeout)
	req.ValidateOnly = dryRun
	for _, u := range updates {
		f := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
		f.Feature, f.MaxVersionLevel, f.UpgradeType, f.AllowDowngrade = u.Name, u.Level, kind, kind != upgradeFeature
		req.FeatureUpdates = append(req.FeatureUpdates, f)
	}
	r, err := a.Controller("updateFeatures", req)
	each := make(map[string]error) // results by feature, if the response contains any
	if err == nil {
		resp := r.(*kmsg.UpdateFeaturesResponse)
		err = client.ErrorOf(client.CodeError(resp.ErrorCode, resp.ErrorMessage))
		for _, f := range resp.Results {
			each[f.Feature] = client.ErrorOf(client.CodeError(f.ErrorCode, f.ErrorMessage))
		}
	}
	failed := 0
	for _, u := range updates {
		why := err
		if why == nil {
			why = each[u.Name]
		}
		switch {
		case why != nil:
			failed++
			could, what := "Could not ", fmt.Sprintf("%s %s to %d", verb, u.Name, u.Level)
			if dryRun {
				could = "Can not "
			}
			if verb == "disable" {
				what = "disable " + u.Name
			}
			e.Failf("%s%s. %s\n", could, what, why.Error())
		default:
			was, what := "was", fmt.Sprintf("%sd to %d.", verb, u.Level)
			if dryRun {
				was = "can be"
			}
			if verb == "disable" {
				what = "disabled."
			}
			e.Printf("%s %s %s\n", u.Name, was, what)
		}
	}
	if failed > 0 {
		return tool.Tersef("%d out of %d operation(s) failed.", failed, len(updates))
	}
	return nil
}

func featureDependencies(e *tool.Env, n *tool.Namespace) error {
	for _, s := range n.All("feature") {
		f, err := tool.ParseFeatureLevel(s)
		if err != nil {
			return err
		}
		if f.Name == metadata.MetadataVersionFeature {
			v := metadata.Version(f.Level)
			if !v.Known() {
				return tool.Tersef("No metadata.version with feature level %d", f.Level)
			}
			e.Printf("%s=%d (%s) has no dependencies.\n", f.Name, f.Level, v)
			continue
		}
		levels := metadata.LevelsOf(f.Name)
		if len(levels) == 0 {
			return tool.Tersef("Unknown feature: %s", f.Name)
		}
		i := slices.IndexFunc(levels, func(l metadata.FeatureLevel) bool { return l.Level == f.Level })
		switch {
		case i < 0:
			return tool.Tersef("No feature:%s with feature level %d", f.Name, f.Level)
		case len(levels[i].Dependencies) == 0:
			e.Printf("%s=%d has no dependencies.\n", f.Name, f.Level)
			continue
		}
		e.Printf("%s=%d requires:\n", f.Name, f.Level)
		for _, d := range levels[i].Dependencies {
			if d.Feature == metadata.MetadataVersionFeature {
				e.Printf("    %s=%d (%s)\n", d.Feature, d.Level, metadata.Version(d.Level))
			} else {
				e.Printf("    %s=%d\n", d.Feature, d.Level)
			}
		}
	}
	return nil
}
