package kruise

import (
	"errors"
	"fmt"
	"math/big"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
)

// Limits of an expression.
const (
	expressionMax = 512 // bytes
	depthMax      = 32  // nesting of parentheses, functions and signs
	scaleMax      = 30  // trailing zeros or decimal places of a quantity
)

// Evaluate computes an expression of numbers, percentages and quantities with + - * /, parentheses, max(a, b) and
// min(a, b). The variable, such as cpu, is a quantity. Multiplying two quantities, dividing by a quantity and a
// negative result are errors.
func Evaluate(expression, variable string, value resource.Quantity) (resource.Quantity, error) {
	n, err := parseExpression(expression, variable, value)
	if err != nil {
		return resource.Quantity{}, fmt.Errorf("cannot evaluate %q: %w", expression, err)
	}
	if n.value.Sign() < 0 {
		return resource.Quantity{}, fmt.Errorf("cannot evaluate %q: the result is negative", expression)
	}
	return n.quantity(variable), nil
}

// number is an exact value; sized distinguishes a quantity from a plain number.
type number struct {
	value      *big.Rat
	isQuantity bool
}

// quantity rounds up to millicores or bytes.
func (n number) quantity(variable string) resource.Quantity {
	scaled := new(big.Rat).Set(n.value)
	if variable == "cpu" {
		scaled.Mul(scaled, big.NewRat(1000, 1))
	}
	whole := new(big.Int).Quo(scaled.Num(), scaled.Denom())
	if !scaled.IsInt() {
		whole.Add(whole, big.NewInt(1))
	}
	if !whole.IsInt64() {
		whole.SetInt64(1<<63 - 1)
	}
	if variable == "cpu" {
		return *resource.NewMilliQuantity(whole.Int64(), resource.DecimalSI)
	}
	return *resource.NewQuantity(whole.Int64(), resource.BinarySI)
}

// parser evaluates an expression by recursive descent.
type parser struct {
	rest     string
	variable string
	value    *big.Rat
	depth    int
}

func parseExpression(expression, variable string, value resource.Quantity) (number, error) {
	if len(expression) > expressionMax {
		return number{}, fmt.Errorf("it is longer than %d bytes", expressionMax)
	}
	amount, err := ratOf(value)
	if err != nil {
		return number{}, err
	}
	p := &parser{rest: expression, variable: variable, value: amount}
	n, err := p.sum()
	if err != nil {
		return number{}, err
	}
	if p.skipSpace(); p.rest != "" {
		return number{}, fmt.Errorf("%q is not expected", p.rest)
	}
	return n, nil
}

// ratOf converts a quantity. It checks the scale first, because a short quantity can expand to millions of digits.
func ratOf(q resource.Quantity) (*big.Rat, error) {
	amount := q.AsDec()
	scale := int64(amount.Scale())
	if max(scale, -scale) > scaleMax {
		return nil, errors.New("an amount is out of range")
	}
	power := new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(max(scale, -scale)), nil))
	out := new(big.Rat).SetInt(amount.UnscaledBig())
	if scale > 0 {
		return out.Quo(out, power), nil
	}
	return out.Mul(out, power), nil
}

func (p *parser) skipSpace() { p.rest = strings.TrimLeft(p.rest, " \t") }

// accept consumes the next character if it is one of letters.
func (p *parser) accept(letters string) (byte, bool) {
	p.skipSpace()
	if p.rest == "" || !strings.Contains(letters, p.rest[:1]) {
		return 0, false
	}
	c := p.rest[0]
	p.rest = p.rest[1:]
	return c, true
}

func (p *parser) sum() (number, error)     { return p.chain("+-", p.product) }
func (p *parser) product() (number, error) { return p.chain("*/", p.signed) }

// chain parses operands joined by left-associative operators.
func (p *parser) chain(operators string, operand func() (number, error)) (number, error) {
	left, err := operand()
	for err == nil {
		op, ok := p.accept(operators)
		if !ok {
			break
		}
		var right number
		if right, err = operand(); err == nil {
			left, err = combine(op, left, right)
		}
	}
	return left, err
}

func combine(op byte, a, b number) (number, error) {
	out := number{value: new(big.Rat), isQuantity: a.isQuantity || b.isQuantity}
	switch op {
	case '+':
		out.value.Add(a.value, b.value)
	case '-':
		out.value.Sub(a.value, b.value)
	case '*':
		if a.isQuantity && b.isQuantity {
			return out, errors.New("cannot multiply two quantities")
		}
		out.value.Mul(a.value, b.value)
	case '/':
		if b.isQuantity {
			return out, errors.New("it divides by a quantity")
		}
		if b.value.Sign() == 0 {
			return out, errors.New("it divides by zero")
		}
		out.value.Quo(a.value, b.value)
	}
	return out, nil
}

func (p *parser) signed() (number, error) {
	if op, ok := p.accept("+-"); ok {
		p.depth++
		defer func() { p.depth-- }()
		if p.depth > depthMax {
			return number{}, errors.New("it is nested too deeply")
		}
		n, err := p.signed()
		if err == nil && op == '-' {
			n.value = new(big.Rat).Neg(n.value)
		}
		return n, err
	}
	return p.atom()
}

// atom parses a number, a percentage, a quantity, the variable, a function call or parentheses.
func (p *parser) atom() (number, error) {
	p.depth++
	defer func() { p.depth-- }()
	if p.depth > depthMax {
		return number{}, errors.New("it is nested too deeply")
	}
	if _, ok := p.accept("("); ok {
		n, err := p.sum()
		if err == nil {
			err = p.expect(")")
		}
		return n, err
	}
	word := p.word()
	switch word {
	case "":
		if p.rest == "" {
			return number{}, errors.New("it ends too early")
		}
		return number{}, fmt.Errorf("%q is not expected", p.rest)
	case p.variable:
		return number{value: p.value, isQuantity: true}, nil
	case "max", "min":
		return p.function(word)
	}
	return p.literal(word)
}

func (p *parser) expect(letter string) error {
	if _, ok := p.accept(letter); !ok {
		return fmt.Errorf("there is no %q before %q", letter, p.rest)
	}
	return nil
}

// function reads the arguments of max or min.
func (p *parser) function(name string) (number, error) {
	if err := p.expect("("); err != nil {
		return number{}, err
	}
	best, err := p.sum()
	for err == nil {
		if _, ok := p.accept(","); !ok {
			break
		}
		var next number
		if next, err = p.sum(); err == nil {
			larger := next.value.Cmp(best.value) > 0
			isQuantity := best.isQuantity || next.isQuantity
			if larger == (name == "max") {
				best = next
			}
			best.isQuantity = isQuantity
		}
	}
	if err != nil {
		return number{}, err
	}
	return best, p.expect(")")
}

// word consumes letters, digits, dots and percent signs.
func (p *parser) word() string {
	p.skipSpace()
	end := strings.IndexFunc(p.rest, func(r rune) bool {
		return (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && r != '.' && r != '%'
	})
	if end < 0 {
		end = len(p.rest)
	}
	out := p.rest[:end]
	p.rest = p.rest[end:]
	return out
}

// literal reads 2, 0.5, 50%, 100m or 1Gi.
func (p *parser) literal(word string) (number, error) {
	text, percent := strings.CutSuffix(word, "%")
	if strings.Trim(text, "0123456789.") == "" {
		n, ok := new(big.Rat).SetString(text)
		if !ok {
			return number{}, fmt.Errorf("%q is not a number", word)
		}
		if percent {
			n.Quo(n, big.NewRat(100, 1))
		}
		return number{value: n}, nil
	}
	if _, exponent, found := strings.Cut(strings.ToLower(word), "e"); found && strings.Trim(exponent, "0123456789") == "" &&
		len(exponent) > 2 {
		return number{}, fmt.Errorf("%q is out of range", word) // parsing it could take very long
	}
	q, err := resource.ParseQuantity(word)
	if err != nil {
		return number{}, fmt.Errorf("%q is neither a number nor a quantity nor the variable %s", word, p.variable)
	}
	amount, err := ratOf(q)
	return number{value: amount, isQuantity: true}, err
}
