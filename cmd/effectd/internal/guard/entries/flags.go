package entries

import (
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
)

const (
	trustFlag = "--trust-hints"
	askFlag   = "--ask"
)

// A flag is one of guard's flags in an entry. It occupies the words from start up to end.
type flag struct {
	value      string
	start, end int
}

func runs(words []string, subcommand string) bool { return len(words) > 1 && words[1] == subcommand }

// isGuarded ignores the program's name, because users rename programs.
func isGuarded(d clientconfig.Draft) bool {
	hasServer := slices.Contains(d.Command(), "--") || len(findURLFlags(d)) > 0
	return hasServer && valueOf(d, "--name") != ""
}

func findURLFlags(d clientconfig.Draft) []flag {
	return append(findFlags(d, "--url"), findFlags(d, "--url-env")...)
}

func findFlags(d clientconfig.Draft, wanted string) (found []flag) {
	words := d.Command()
	for i := 2; runs(words, "guard") && i < len(words) && words[i] != "--"; i++ {
		name, value, hasValue := strings.Cut(words[i], "=")
		start := i
		switch {
		case hasValue:
		case name == trustFlag, name == "--no-trust-hints", name == "--json", i+1 == len(words):
			value = "true"
		default:
			i++
			value = words[i]
		}
		if name == wanted {
			found = append(found, flag{value, start, i + 1})
		}
	}
	return found
}

func valueOf(d clientconfig.Draft, name string) (last string) {
	for _, f := range findFlags(d, name) {
		last = f.value
	}
	return last
}

func listOf(d clientconfig.Draft, name string) (list []string) {
	for _, f := range findFlags(d, name) {
		list = append(list, kong.SplitEscaped(f.value, ',')...)
	}
	return list
}

// setFlag replaces a flag of a guarded entry, or adds it after --name. An empty value removes it.
func setFlag(d clientconfig.Draft, name, value string) {
	old, at := findFlags(d, name), findFlags(d, "--name")[0].end
	if len(old) == 1 && old[0].value == value {
		return
	}
	for _, f := range slices.Backward(old) {
		d.Splice(f.start, f.end)
		at = f.start
	}
	d.Splice(at, at, flagWords(name, value)...)
}

func flagWords(name, value string) []string {
	switch {
	case value == "":
		return nil
	case name == trustFlag:
		return []string{name}
	case strings.HasPrefix(value, "-"):
		return []string{name + "=" + value}
	}
	return []string{name, value}
}
