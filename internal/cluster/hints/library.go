package hints

import (
	"slices"
	"strings"
)

// Library is a client library whose reaction to hints has been tested.
type Library int8

// The libraries.
const (
	Java Library = iota
	Librdkafka
	FranzGo
	Libraries // their number
)

func (l Library) String() string { return [...]string{"java", "librdkafka", "franz-go"}[l] }

// tested has the releases that get hints, without their patch numbers. A hint relies on behavior
// that no specification promises, so a newer release gets none until it has been tested.
var tested = [Libraries][]string{
	Java:       {"3.9", "4.0", "4.1", "4.2", "4.3", "4.4"},
	Librdkafka: {"2.10", "2.11", "2.12", "2.13", "2.14", "2.15", "2.16"},
	FranzGo:    {"v1.22"},
}

const (
	javaSoftware = "apache-kafka-java"
	ownSoftware  = "highwater"
)

// recognize returns the library behind the software in an ApiVersions request, and its version.
func recognize(software, version string) (_ Library, libraryVersion string, known bool) {
	switch software {
	case javaSoftware:
		return Java, version, true
	case "kgo":
		return FranzGo, version, true
	case "librdkafka", "confluent-kafka-go", "confluent-kafka-dotnet":
		return Librdkafka, version, true
	case "confluent-kafka-python": // its own version comes first: 2.16.1-rdkafka-2.16.1
		_, version, _ = strings.Cut(version, "-rdkafka-")
		return Librdkafka, version, true
	}
	return 0, "", false
}

// isTested reports whether a release gets hints. requestVersion is that of its ApiVersions.
func (l Library) isTested(version string, requestVersion int16) bool {
	if l == FranzGo && requestVersion < 5 {
		return false // franz-go can send any request to an alias. From version 5, it says whom it means.
	}
	return slices.ContainsFunc(tested[l], func(release string) bool { return isRelease(version, release) })
}

func isRelease(version, release string) bool { return strings.HasPrefix(version, release+".") }
