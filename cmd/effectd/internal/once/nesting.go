package once

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events"
)

// EnclosingVariable is the environment variable that lists the calls inside which a process runs.
const EnclosingVariable = "EFFECTD_ONCE_CALLS"

const markerPrefix = "effectd-once-"

// A frame describes a running call to the calls that are nested in it.
type frame struct {
	Name string `json:"name"`
	Key  string `json:"key"`
	// Marker is an empty file that a nested call removes before it starts a program (invariant O3).
	// Losing the file in any other way also makes the outcome unknown, which is safe.
	Marker string `json:"marker,omitzero"`
}

func parseEnclosing(text string) (frames []frame, err error) {
	if text == "" {
		return nil, nil
	}
	if err := json.Unmarshal([]byte(text), &frames); err != nil {
		return nil, fmt.Errorf("read %s, which only effectd may set: %w", EnclosingVariable, err)
	}
	return frames, nil
}

// formatEnclosing returns the environment entry for frames.
func formatEnclosing(frames []frame) string {
	return EnclosingVariable + "=" + string(events.CanonicalOf(frames))
}

func (f *frame) createMarker() error {
	file, err := os.CreateTemp("", markerPrefix)
	if err != nil {
		return err
	}
	f.Marker, err = filepath.Abs(file.Name())
	return errors.Join(err, file.Close())
}

func (f *frame) hasMarker() bool {
	_, err := os.Stat(f.Marker)
	return err == nil
}

func (f *frame) removeMarker() error {
	if !strings.HasPrefix(filepath.Base(f.Marker), markerPrefix) {
		return nil
	}
	if err := os.Remove(f.Marker); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
