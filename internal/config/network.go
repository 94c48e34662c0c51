package config

import "strings"

const preferIPv4 = "-Djava.net.preferIPv4Stack"

// ListenNetwork returns the network on which to listen at a host. Like Java, Go opens the hosts ""
// and 0.0.0.0 for IPv6 too. An operator who has turned that off may have no firewall for IPv6. Any
// other host says itself what it wants.
func ListenNetwork(host string, getenv func(string) string) string {
	onlyIPv4 := false
	for _, option := range JavaOptions(getenv) {
		if name, value, _ := strings.Cut(option, "="); name == preferIPv4 {
			onlyIPv4 = strings.EqualFold(strings.Trim(value, `"'`), "true")
		}
	}
	if onlyIPv4 && (host == "" || host == "0.0.0.0") {
		return "tcp4"
	}
	return "tcp"
}
