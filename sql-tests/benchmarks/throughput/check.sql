-- In each store, the three tables agree on what has been sold.
SELECT count(*) = 600 AND bool_and(revenue = spent AND revenue = coalesce(sold, 0))
FROM (SELECT store, sum(revenue) AS revenue FROM product GROUP BY store) products
JOIN (SELECT store, sum(spent) AS spent FROM shopper GROUP BY store) shoppers USING (store)
LEFT JOIN (SELECT store, sum(amount) AS sold FROM sale GROUP BY store) sales USING (store);
