package home

import "reflect"

// rulesOfTheLog are the settings that the owner proposes to the log: they hold once it has taken
// them.
var rulesOfTheLog = map[string]bool{"limits": true, "permit_ttl": true}

// FromNextStart names the settings that a node was started with, and that its file has changed
// since. A node takes them when it starts.
func (c Config) FromNextStart(file Config) (keys []string) {
	before, now := reflect.ValueOf(c), reflect.ValueOf(file)
	for i := range before.NumField() {
		key := before.Type().Field(i).Tag.Get("yaml")
		if key != "" && !rulesOfTheLog[key] && !reflect.DeepEqual(before.Field(i).Interface(), now.Field(i).Interface()) {
			keys = append(keys, key)
		}
	}
	return keys
}
