//! Divides points into clusters with Lloyd's algorithm.

use sqlstate::SqlResult;
use types::simd::squared_distance;

use super::node::Point;
use super::space::scrambled;
use crate::Context;

const ITERATIONS: usize = 6;

/// Up to `count` clusters, where `2 <= count <= points.len()`. None is empty, and none has more than seven eighths of the points.
pub async fn clusters<'p>(ctx: &Context, points: &'p [Point], count: usize) -> SqlResult<Vec<Vec<&'p Point>>> {
    assert!((2..=points.len()).contains(&count));
    let stride = points.len() / count;
    let mut clusters: Vec<Vec<&Point>> =
        (0..count).map(|number| vec![&points[number * stride + scrambled(number as u64) as usize % stride]]).collect();
    for _ in 0..ITERATIONS {
        let centroids: Vec<Vec<f32>> = clusters.iter().map(|cluster| mean(cluster)).collect();
        clusters.iter_mut().for_each(Vec::clear);
        for point in points {
            ctx.step().await?;
            clusters[nearest(&centroids, &point.at)].push(point);
        }
        clusters.retain(|cluster| !cluster.is_empty());
    }
    if clusters.iter().all(|cluster| 8 * cluster.len() <= 7 * points.len()) {
        return Ok(clusters);
    }
    // Duplicates or outliers have made the clusters too uneven. Fall back to equal slices along one axis.
    let mut sorted: Vec<&Point> = points.iter().collect();
    sorted.sort_by(|a, b| a.at[0].total_cmp(&b.at[0]));
    Ok(sorted.chunks(points.len().div_ceil(count)).map(|slice| slice.to_vec()).collect())
}

pub fn mean(points: &[&Point]) -> Vec<f32> {
    let mut sums = vec![0.0_f64; points[0].at.len()];
    for point in points {
        sums.iter_mut().zip(&point.at).for_each(|(sum, element)| *sum += f64::from(*element));
    }
    sums.into_iter().map(|sum| (sum / points.len() as f64) as f32).collect()
}

fn nearest(centroids: &[Vec<f32>], point: &[f32]) -> usize {
    let distances = centroids.iter().map(|centroid| squared_distance(centroid, point)).enumerate();
    distances.min_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |(number, _)| number)
}
