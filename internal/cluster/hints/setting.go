package hints

import (
	"slices"
	"strconv"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// Key turns the hints on.
const Key = "highwater.failover.client.hints.enable"

// The levels of extension.HintsFeature.
const (
	offInFile = 1
	onInFile  = 2
)

// Feature belongs into a broker's registration. It says that the broker can give hints, and whether
// its file asks for them. So a dedicated controller knows that too.
func Feature(on bool) metadata.SupportedFeature {
	if on {
		return metadata.SupportedFeature{Name: extension.HintsFeature, Max: onInFile}
	}
	return metadata.SupportedFeature{Name: extension.HintsFeature, Max: offInFile}
}

// Setting is the value of Key among the brokers that aren't fenced.
type Setting struct {
	Wanted  bool             // Key is true for at least one of them
	Without []kafka.BrokerID // Key is false for these, or they don't know it
}

// On reports whether clients get hints. All brokers must take part, because one that doesn't would
// take back the hints of the others.
func (s Setting) On() bool { return s.Wanted && len(s.Without) == 0 }

// SettingOf returns the setting in an image.
func SettingOf(image *metadata.Image) Setting {
	var s Setting
	for b := range image.Brokers() {
		switch {
		case b.Fenced:
		case wants(image, b):
			s.Wanted = true
		default:
			s.Without = append(s.Without, b.ID)
		}
	}
	return s
}

// wants returns the value of Key for a broker: its own dynamic value, or the cluster's, or that of
// its file.
func wants(image *metadata.Image, b *metadata.Broker) bool {
	i := slices.IndexFunc(b.Features, func(f metadata.SupportedFeature) bool { return f.Name == extension.HintsFeature })
	if i < 0 {
		return false
	}
	for _, name := range []string{strconv.Itoa(int(b.ID)), ""} {
		text, ok := image.ConfigValue(metadata.Resource{Type: metadata.ResourceBroker, Name: name}, Key)
		if !ok {
			continue
		}
		if v, err := config.BrokerTable.Lookup(Key).Parse(text); err == nil { // Kafka stores any text
			return v.Bool
		}
	}
	return b.Features[i].Max == onInFile
}
