//go:build !linux

package orphan

import (
	"errors"
	"time"
)

func list() ([]string, error) { return nil, errors.ErrUnsupported }

func readIdleTimes() map[string]time.Duration { return nil }
