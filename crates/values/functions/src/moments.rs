//! Variances, deviations and regressions of floating-point values, by Youngs and Cramer's updating formulas.

use sqlstate::{SqlError, SqlResult};
use types::Datum;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spread {
    pub of_sample: bool,
    /// The standard deviation.
    pub root: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Count,
    AverageX,
    AverageY,
    Sxx,
    Syy,
    Sxy,
    CovarianceOfPopulation,
    CovarianceOfSample,
    Correlation,
    R2,
    Slope,
    Intercept,
}

/// 22003 if `result` is infinite although none of its `inputs` is.
pub(crate) fn check_overflow(result: f64, inputs: &[f64]) -> SqlResult<f64> {
    if result.is_infinite() && !inputs.iter().any(|input| input.is_infinite()) {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
    }
    Ok(result)
}

/// A sum of products of deviations. It is undefined once an input is infinite.
fn deviations(sum: f64, inputs: &[f64]) -> SqlResult<f64> {
    check_overflow(sum, inputs).map(|sum| if inputs.iter().all(|input| input.is_finite()) { sum } else { f64::NAN })
}

/// The moments of one variable: the count, the sum, and the sum of squared deviations from the mean.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Moments {
    rows: f64,
    sum: f64,
    squares: f64,
}

impl Moments {
    pub fn from_array([rows, sum, squares]: [f64; 3]) -> Moments {
        Moments { rows, sum, squares }
    }

    pub fn to_array(self) -> [f64; 3] {
        [self.rows, self.sum, self.squares]
    }

    pub fn add(&mut self, value: f64) -> SqlResult<()> {
        self.add_scaled(value, |square, pairs| square / pairs).map(drop)
    }

    /// Returns the value's deviation from the new mean, times the number of values. PostgreSQL divides the square of that in
    /// aggregates of one variable and multiplies by the reciprocal in those of two; `scale` reproduces its rounding.
    fn add_scaled(&mut self, value: f64, scale: impl Fn(f64, f64) -> f64) -> SqlResult<f64> {
        let inputs = [self.sum, value];
        self.rows += 1.0;
        self.sum = check_overflow(self.sum + value, &inputs)?;
        let deviation = value * self.rows - self.sum;
        let added = if self.rows > 1.0 { scale(deviation * deviation, self.rows * (self.rows - 1.0)) } else { 0.0 };
        self.squares = deviations(self.squares + added, &inputs)?;
        Ok(deviation)
    }

    pub fn merge(&mut self, other: Moments) -> SqlResult<()> {
        if self.rows == 0.0 {
            *self = other;
        } else if other.rows > 0.0 {
            let (inputs, rows) = ([self.sum, other.sum], self.rows + other.rows);
            let difference = self.sum / self.rows - other.sum / other.rows;
            let squares = self.squares + other.squares + self.rows * other.rows * difference * difference / rows;
            let sum = check_overflow(self.sum + other.sum, &inputs)?;
            *self = Moments { rows, sum, squares: deviations(squares, &inputs)? };
        }
        Ok(())
    }

    pub fn finish(self, how: Spread) -> Datum {
        let degrees = self.rows - f64::from(u8::from(how.of_sample));
        if degrees < 1.0 {
            return Datum::Null;
        }
        let variance = self.squares / degrees;
        Datum::Float8(if how.root { variance.sqrt() } else { variance })
    }
}

/// The moments of two variables, and the sum of the products of their deviations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PairMoments {
    x: Moments,
    y: Moments,
    products: f64,
}

impl PairMoments {
    pub fn from_array([rows, x_sum, x_squares, y_sum, y_squares, products]: [f64; 6]) -> PairMoments {
        let (x, y) = (Moments::from_array([rows, x_sum, x_squares]), Moments::from_array([rows, y_sum, y_squares]));
        PairMoments { x, y, products }
    }

    pub fn to_array(self) -> [f64; 6] {
        [self.x.rows, self.x.sum, self.x.squares, self.y.sum, self.y.squares, self.products]
    }

    pub fn merge(&mut self, other: PairMoments) -> SqlResult<()> {
        let (rows, more) = (self.x.rows, other.x.rows);
        let difference = |a: Moments, b: Moments| a.sum / rows - b.sum / more;
        let between = rows * more * difference(self.x, other.x) * difference(self.y, other.y) / (rows + more);
        let products = self.products + other.products + if rows > 0.0 && more > 0.0 { between } else { 0.0 };
        self.products = check_overflow(products, &[self.products, other.products])?;
        self.x.merge(other.x)?;
        self.y.merge(other.y)
    }

    pub fn add(&mut self, y: f64, x: f64) -> SqlResult<()> {
        let inputs = [self.x.sum, self.y.sum, x, y];
        let scale = |product: f64, pairs: f64| product * (1.0 / pairs);
        let product = self.x.add_scaled(x, scale)? * self.y.add_scaled(y, scale)?;
        let rows = self.x.rows;
        let added = if rows > 1.0 { scale(product, rows * (rows - 1.0)) } else { 0.0 };
        self.products = deviations(self.products + added, &inputs)?;
        Ok(())
    }

    pub fn finish(self, how: Relation) -> Datum {
        let PairMoments { x, y, products } = self;
        Datum::Float8(match how {
            Relation::Count => return Datum::Int8(x.rows as i64),
            _ if x.rows < 1.0 => return Datum::Null,
            Relation::CovarianceOfSample if x.rows < 2.0 => return Datum::Null,
            Relation::Correlation if x.squares == 0.0 || y.squares == 0.0 => return Datum::Null,
            Relation::R2 | Relation::Slope | Relation::Intercept if x.squares == 0.0 => return Datum::Null,
            Relation::AverageX => x.sum / x.rows,
            Relation::AverageY => y.sum / x.rows,
            Relation::Sxx => x.squares,
            Relation::Syy => y.squares,
            Relation::Sxy => products,
            Relation::CovarianceOfPopulation => products / x.rows,
            Relation::CovarianceOfSample => products / (x.rows - 1.0),
            Relation::Correlation => products / (x.squares * y.squares).sqrt(),
            Relation::R2 if y.squares == 0.0 => 1.0,
            Relation::R2 => products * products / (x.squares * y.squares),
            Relation::Slope => products / x.squares,
            Relation::Intercept => (y.sum - x.sum * products / x.squares) / x.rows,
        })
    }
}
