package home

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// UnitsConfig specifies how to display budget units. It never changes a stored amount.
type UnitsConfig map[string]UnitConfig

// UnitConfig specifies the currency of one unit.
type UnitConfig struct {
	// Currency is the currency's code, such as JPY.
	Currency string `yaml:"currency"`
	// Exponent is the number of decimal places in a stored amount, such as 2 for cents. If Exponent
	// is nil, the unit's configuration is ignored, because there is no way to tell whether amounts
	// are in major units (dollars) or minor units (cents).
	Exponent *int `yaml:"exponent"`
}

const maxExponent = 18

var currencyCodePattern = regexp.MustCompile(`^[A-Z][A-Z0-9]{1,11}$`)

func (c *UnitsConfig) validate() (errs []error) {
	if c == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(*c)) {
		switch u := (*c)[name]; {
		case !events.ValidToken(name):
			errs = append(errs, fmt.Errorf("units: %q is not a valid unit name; use 1 to 64 characters from a-z 0-9 - _", name))
		case !currencyCodePattern.MatchString(u.Currency):
			errs = append(errs, fmt.Errorf("units.%s.currency: must be an uppercase currency code, as in {currency: JPY, exponent: 0}", name))
		case u.Exponent != nil && (*u.Exponent < 0 || *u.Exponent > maxExponent):
			errs = append(errs, fmt.Errorf("units.%s.exponent: must be between 0 and %d", name, maxExponent))
		}
	}
	return errs
}

// DisplayUnits returns the units for which both a currency and an exponent are configured.
func (c Config) DisplayUnits() words.Units {
	if c.Units == nil {
		return nil
	}
	all := words.Units{}
	for name, u := range *c.Units {
		if u.Exponent != nil {
			all[events.Unit(name)] = words.Currency{Code: u.Currency, Exponent: *u.Exponent}
		}
	}
	return all
}
