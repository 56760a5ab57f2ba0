package events

import (
	"fmt"

	"github.com/go-json-experiment/json"
)

// Newer returns an error that wraps [ErrNewer] if the "v" member of a JSON object is greater than
// the known version, and nil otherwise. Call it after a decoding failure, before reporting the data
// as corrupt.
func Newer(body []byte, known int) error {
	var o struct {
		V int `json:"v"`
	}
	if json.Unmarshal(body, &o) == nil && o.V > known {
		return fmt.Errorf("%w: the document has version %d, but this program supports only versions up to %d", ErrNewer, o.V, known)
	}
	return nil
}
