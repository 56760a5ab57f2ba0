package cli

import (
	"cmp"
	"fmt"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
)

// CheckPlaceholder returns a usage error if a flag's text, or any value of its map, is a placeholder.
func CheckPlaceholder(flag string, value any) (err error) {
	switch value := value.(type) {
	case string:
		if words.IsPlaceholder(value) {
			return clierr.Usage(fmt.Sprintf("--%s: %q is a placeholder; nothing was recorded", flag, value), "replace it with your own text")
		}
	case map[string]string:
		for _, text := range value {
			err = cmp.Or(err, CheckPlaceholder(flag, text))
		}
	}
	return err
}
