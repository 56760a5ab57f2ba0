package events

import (
	"encoding/json/v2"
	"fmt"
)

// Newer checks whether the JSON object in body was written by a newer version of effectd. It
// returns an error wrapping [ErrNewer] if the object's "v" member is greater than `known`, and nil
// otherwise. Call it when decoding fails, before reporting the data as corrupt.
func Newer(body []byte, known int) error {
	var o struct {
		V int `json:"v"`
	}
	if json.Unmarshal(body, &o) == nil && o.V > known {
		return fmt.Errorf("%w: the document has version %d, but the newest version supported by this program is %d", ErrNewer, o.V, known)
	}
	return nil
}
