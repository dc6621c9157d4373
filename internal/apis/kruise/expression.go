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

// number is an exact value; isQuantity distinguishes a quantity from a plain number.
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
	rounded := new(big.Int).Quo(scaled.Num(), scaled.Denom())
	if !scaled.IsInt() {
		rounded.Add(rounded, big.NewInt(1))
	}
	if !rounded.IsInt64() {
		rounded.SetInt64(1<<63 - 1)
	}
	if variable == "cpu" {
		return *resource.NewMilliQuantity(rounded.Int64(), resource.DecimalSI)
	}
	return *resource.NewQuantity(rounded.Int64(), resource.BinarySI)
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
		return number{}, fmt.Errorf("expression is longer than %d bytes", expressionMax)
	}
	amount, err := ratOf(value)
	if err != nil {
		return number{}, err
	}
	p := &parser{rest: expression, variable: variable, value: amount}
	n, err := p.parseSum()
	if err != nil {
		return number{}, err
	}
	p.skipSpace()
	if p.rest != "" {
		return number{}, fmt.Errorf("unexpected %q", p.rest)
	}
	return n, nil
}

// ratOf converts a quantity. It checks the scale first, because a short quantity can expand to millions of digits.
func ratOf(q resource.Quantity) (*big.Rat, error) {
	amount := q.AsDec()
	scale := int64(amount.Scale())
	if max(scale, -scale) > scaleMax {
		return nil, errors.New("quantity is out of range")
	}
	power := new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(max(scale, -scale)), nil))
	out := new(big.Rat).SetInt(amount.UnscaledBig())
	if scale > 0 {
		return out.Quo(out, power), nil
	}
	return out.Mul(out, power), nil
}

func (p *parser) skipSpace() { p.rest = strings.TrimLeft(p.rest, " \t") }

// accept consumes the next character if it is one of chars.
func (p *parser) accept(chars string) (byte, bool) {
	p.skipSpace()
	if p.rest == "" || !strings.Contains(chars, p.rest[:1]) {
		return 0, false
	}
	c := p.rest[0]
	p.rest = p.rest[1:]
	return c, true
}

func (p *parser) parseSum() (number, error)     { return p.parseBinary("+-", p.parseProduct) }
func (p *parser) parseProduct() (number, error) { return p.parseBinary("*/", p.parseUnary) }

// parseBinary parses operands joined by left-associative operators.
func (p *parser) parseBinary(operators string, operand func() (number, error)) (number, error) {
	left, err := operand()
	for err == nil {
		op, ok := p.accept(operators)
		if !ok {
			break
		}
		var right number
		if right, err = operand(); err == nil {
			left, err = applyOperator(op, left, right)
		}
	}
	return left, err
}

func applyOperator(op byte, a, b number) (number, error) {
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
			return out, errors.New("division by a quantity")
		}
		if b.value.Sign() == 0 {
			return out, errors.New("division by zero")
		}
		out.value.Quo(a.value, b.value)
	}
	return out, nil
}

func (p *parser) parseUnary() (number, error) {
	if op, ok := p.accept("+-"); ok {
		p.depth++
		defer func() { p.depth-- }()
		if p.depth > depthMax {
			return number{}, errors.New("expression is nested too deeply")
		}
		n, err := p.parseUnary()
		if err == nil && op == '-' {
			n.value = new(big.Rat).Neg(n.value)
		}
		return n, err
	}
	return p.parsePrimary()
}

// parsePrimary parses a number, a percentage, a quantity, the variable, a function call or parentheses.
func (p *parser) parsePrimary() (number, error) {
	p.depth++
	defer func() { p.depth-- }()
	if p.depth > depthMax {
		return number{}, errors.New("expression is nested too deeply")
	}
	if _, ok := p.accept("("); ok {
		n, err := p.parseSum()
		if err == nil {
			err = p.expect(")")
		}
		return n, err
	}
	word := p.scanWord()
	switch word {
	case "":
		if p.rest == "" {
			return number{}, errors.New("unexpected end of expression")
		}
		return number{}, fmt.Errorf("unexpected %q", p.rest)
	case p.variable:
		return number{value: p.value, isQuantity: true}, nil
	case "max", "min":
		return p.parseCall(word)
	}
	return p.parseLiteral(word)
}

func (p *parser) expect(token string) error {
	if _, ok := p.accept(token); !ok {
		return fmt.Errorf("expected %q before %q", token, p.rest)
	}
	return nil
}

// parseCall reads the arguments of max or min.
func (p *parser) parseCall(name string) (number, error) {
	if err := p.expect("("); err != nil {
		return number{}, err
	}
	best, err := p.parseSum()
	for err == nil {
		if _, ok := p.accept(","); !ok {
			break
		}
		var next number
		if next, err = p.parseSum(); err == nil {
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

// scanWord consumes letters, digits, dots and percent signs.
func (p *parser) scanWord() string {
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

// parseLiteral reads 2, 0.5, 50%, 100m or 1Gi.
func (p *parser) parseLiteral(word string) (number, error) {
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
