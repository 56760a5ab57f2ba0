package home

import "reflect"

// settingsLoadedIntoLog are the settings that take effect when they are loaded into the log, not at
// startup.
var settingsLoadedIntoLog = map[string]bool{"limits": true, "permit_ttl": true, "revision": true}

// FromNextStart compares the running configuration with the one in the file, and returns the
// changed keys that take effect only after a restart.
func (c Config) FromNextStart(file Config) (keys []string) {
	before, now := reflect.ValueOf(c), reflect.ValueOf(file)
	for i := range before.NumField() {
		key := before.Type().Field(i).Tag.Get("yaml")
		if key != "" && !settingsLoadedIntoLog[key] && !reflect.DeepEqual(before.Field(i).Interface(), now.Field(i).Interface()) {
			keys = append(keys, key)
		}
	}
	return keys
}
