package client

// Property is one entry of a Java properties file.
type Property struct{ Key, Value string }

// SetProperty replaces a key's value in place, or appends the key.
func SetProperty(props []Property, key, value string) []Property {
	for i := range props {
		if props[i].Key == key {
			props[i].Value = value
			return props
		}
	}
	return append(props, Property{key, value})
}

// HasProperty reports whether props sets a key.
func HasProperty(props []Property, key string) bool {
	for _, p := range props {
		if p.Key == key {
			return true
		}
	}
	return false
}
