const [chart, zoom, filter, cursor] = ["chart", "zoom", "filter", "cursor"].map(id => document.getElementById(id));
const rows = document.querySelectorAll("tbody tr");

zoom.oninput = () => {
  const middle = (chart.scrollLeft + chart.clientWidth / 2) / chart.scrollWidth;
  chart.firstElementChild.style.width = `${100 * 2 ** zoom.value}%`;
  chart.scrollLeft = middle * chart.scrollWidth - chart.clientWidth / 2;
};

filter.oninput = () => {
  const words = filter.value.toLowerCase().split(" ");
  for (const row of rows) row.hidden = !words.every(word => row.textContent.toLowerCase().includes(word));
};

for (const row of rows) {
  row.onmouseenter = () => ["x1", "x2"].forEach(end => cursor.setAttribute(end, row.dataset.x));
  row.onclick = () => { chart.scrollLeft = parseFloat(row.dataset.x) / 100 * chart.scrollWidth - chart.clientWidth / 2; };
}
