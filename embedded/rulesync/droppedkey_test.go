package rulesync

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
)

func TestKeyInForceIsNotDroppedWithoutAReason(t *testing.T) {
	// Each word is the next version: its key, - for none, or ! and ? for none with and without a reason. Then L means that
	// the log has it, R that the log has retired it, and r that retired.yaml does.
	sections := map[byte]string{'a': "unique: {key: a}", 'b': "unique: {key: b}", '!': "because: {unique_dropped: a read}", '?': "because: {unique_dropped: ''}"}
	for versions, want := range map[string]string{
		"aL -":       "although version 1",
		"aL ?":       "although version 1",
		"a -":        "although version 1",
		"aL - -":     "although version 1",
		"aLR -":      "although version 1",
		"aLr -":      "although version 1",
		"aL - ar":    "although version 1",
		"aL -LR -":   "although version 1",
		"aL !":       "",
		"aL ! -":     "",
		"aL - a":     "",
		"aL -r":      "",
		"aL -L":      "",
		"aL -L -":    "",
		"- aL":       "",
		"-L aLR -":   "",
		"-L aLr":     "version 2 of x cannot be retired",
		"- aLr":      "version 2 of x cannot be retired",
		"aL bLr":     "version 2 of x cannot be retired",
		"-L aLr aLr": "version 3 of x cannot be retired",
		"aL aLr":     "",
		"-Lr aLr":    "",
		"-L aLr a":   "",
		"aL !L aLr":  "",
		"aL -Lr":     "",
		"- ar":       "",
	} {
		var files []*operation.Contract
		var retired []home.Retired
		var registered []*aggregate.Operation
		for i, word := range strings.Fields(versions) {
			text := fmt.Appendf(nil, "name: x\nversion: %d\ninput: {type: object}\npayload: plain\nresource: x\nadapter: {kind: nats}\n%s\n", i+1, sections[word[0]])
			c, err := operation.Compile("x.yaml", text)
			if err != nil {
				t.Fatal(err)
			}
			file := *c
			files = append(files, &file)
			if strings.Contains(word, "L") {
				registered = append(registered, &aggregate.Operation{Contract: c, Retired: strings.Contains(word, "R")})
			}
			if strings.Contains(word, "r") {
				retired = append(retired, home.Retired{Operation: "x", Version: c.Version})
			}
		}
		err := CheckDroppedKeys(files, retired, registered)
		if (err != nil) != (want != "") || err != nil && (!strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "unique_dropped")) {
			t.Errorf("%s: error = %v, want %q", versions, err, want)
		}
	}
}
