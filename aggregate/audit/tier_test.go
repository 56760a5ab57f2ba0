package audit_test

import "github.com/effectd/effectd/events/tiertest"

func init() { tiertest.Rapid(tiertest.Pick(12, 50, 500)) }
