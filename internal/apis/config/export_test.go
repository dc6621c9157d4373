package config

import "errors"

// Validate returns the joined errors of all invalid fields, sorted by field.
func (c *Configuration) Validate() error {
	errs := c.errs()
	list := make([]error, 0, len(errs))
	for _, f := range errs {
		list = append(list, f)
	}
	return errors.Join(list...)
}
