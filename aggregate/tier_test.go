package aggregate_test

import "github.com/effectd/effectd/events/tiertest"

func init() { tiertest.Rapid(tiertest.Pick(6, 50, 500)) }
